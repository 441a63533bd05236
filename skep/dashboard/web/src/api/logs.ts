import { type Params, withQuery } from "~/core/url";
import { followLines, type StreamState } from "./stream";
import type { StackLogLine } from "./types";

/** A slow node's lines can arrive after later lines of other nodes. */
const OVERLAP_S = 60;

/** Follow a merged log. After a lost connection it continues without repeating lines. */
export function followLog(
  source: string,
  params: Params,
  onLines: (lines: StackLogLine[]) => void,
  onState: (state: StreamState) => void,
): () => void {
  const newestByTask = new Map<string, string>();
  let seenByTask = new Map<string, string>();
  let newestS = 0;
  let lastError: string | undefined;
  const warnings = new Set<string>();

  function isNew(line: StackLogLine): boolean {
    if (line.Warning) return !warnings.has(line.Warning) && Boolean(warnings.add(line.Warning));
    // Times have a fixed width, so they compare as text.
    const isRepeated = line.Error
      ? line.Error === lastError
      : line.Time <= (seenByTask.get(line.TaskID) ?? "");
    if (isRepeated) return false;
    lastError = line.Error;
    newestByTask.set(line.TaskID, line.Time);
    newestS = Math.max(newestS, Math.floor(Date.parse(line.Time) / 1000) || 0);
    return true;
  }

  return followLines<StackLogLine>({
    getTarget() {
      seenByTask = new Map(newestByTask);
      const position = newestS ? { since: newestS - OVERLAP_S, tail: "all" } : {};
      return withQuery(source, { ...params, ...position, follow: true });
    },
    onLines: (lines) => onLines(lines.filter(isNew)),
    onState,
  });
}

/** The tab's one event stream. Each page calls `useEvents` once, with the events that it needs. */

import { useEffect, useMemo } from "preact/hooks";
import { ApiError } from "~/api/http";
import { followLines, type StreamState } from "~/api/stream";
import type { ClusterEvent } from "~/api/types";
import { withQuery } from "~/core/url";
import { useMay } from "./context";
import { refreshAfterEvent, refreshAll } from "./query";
import { Store, useStore } from "./store";
import { isVisible } from "./tab";

/** The server sends a bookmark every five seconds. */
const MAX_SILENCE_MS = 15_000;

/** The types of events that managers have themselves. Containers' events come from every node. */
export const OBJECT_TYPES = ["service", "task", "stack", "node", "secret", "config", "network"];

export const eventStream = new Store<StreamState>("connecting");

export type EventFilters = Partial<Record<"type" | "service" | "stack" | "node", string[]>>;

/** Refresh the page's queries at each event. `onEvents` gets the history, then each event once. */
export function useEvents(filters: EventFilters = {}, onEvents?: (events: ClusterEvent[]) => void) {
  const encoded = JSON.stringify({ type: OBJECT_TYPES, ...filters });
  const position = useMemo(() => ({ cursor: "" }), [encoded]);
  const isShown = useStore(isVisible);
  const mayWatch = useMay()("watch cluster");
  useEffect(() => {
    if (!mayWatch) eventStream.set(new ApiError("events need the right “watch cluster”", 403));
    if (!isShown || !mayWatch) return;
    return followLines<ClusterEvent>({
      maxSilenceMs: MAX_SILENCE_MS,
      getTarget() {
        const start = onEvents && (position.cursor ? position : { since: 0 });
        return withQuery("/cluster/event-stream", { filters: encoded, ...start });
      },
      onLines(lines) {
        position.cursor = lines.at(-1)?.Cursor || position.cursor;
        const events = lines.filter((line) => line.Type !== "bookmark");
        if (events.length) (onEvents ?? refreshAfterEvent)(events);
      },
      onState(state) {
        const isOutage = [state, eventStream.value].some((value) => value instanceof Error);
        eventStream.set(state);
        // Changes may have happened while no stream was open.
        (isOutage ? refreshAll : refreshAfterEvent)();
      },
    });
  }, [encoded, isShown, mayWatch]);
}

import { formatWords } from "~/core/format";

export type Tone = "good" | "bad" | "warning" | "busy" | "neutral";

const STATES: Partial<Record<Tone, string[]>> = {
  good: "running ready leader reachable complete completed deployed done passing passed succeeded current".split(
    " ",
  ),
  bad: [
    ..."error failed failing rejected orphaned down unreachable crashing halted aborted".split(" "),
    ..."rollback_failed refused revoked reload_failed sync-failed untrusted die oom".split(" "),
  ],
  warning: [
    ..."warning retrying waiting paused pause drain degraded forced lost unknown disconnected".split(
      " ",
    ),
    ..."rolling_back rolled_back rollback_started rollback_paused outdated undecided".split(" "),
  ],
  busy: [
    ..."progress new pending assigned accepted preparing starting stopping moving".split(" "),
    ..."updating deploying rolling_out holding baking started finishing watching".split(" "),
  ],
};

/** Return the colour for a state of any object, or for an event's action. */
export function getTone(state: string): Tone {
  const word = state.replaceAll(" ", "_").replace(/^rollout_/, "");
  const tones = Object.keys(STATES) as Tone[];
  return tones.find((tone) => STATES[tone]?.includes(word)) ?? "neutral";
}

export function Badge({ state, tone = getTone(state) }: { state: string; tone?: Tone }) {
  return <span class={`badge ${tone}`}>{formatWords(state)}</span>;
}

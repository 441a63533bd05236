/** Interpret a rollout's status. manager/rollouts/core/machine.py has the state machine. */

import type { RolloutStatus, StackRelease } from "~/api/types";

export type RolloutVerb =
  "promote" | "promote-full" | "complete" | "pause" | "resume" | "abort" | "retry";

/** Name a stack's revision with its notes, as in `7 (3f2a1c9: Fix the search)`. */
export function formatRelease(release: StackRelease): string {
  const notes = [release.Commit, release.Message].filter(Boolean).join(": ");
  return notes ? `${release.Number} (${notes})` : `${release.Number}`;
}

export function isActive(state: string): boolean {
  return !["", "completed", "aborted"].includes(state);
}

export function isAtGate(rollout: RolloutStatus): boolean {
  const step = rollout.Steps[rollout.Step - 1];
  const hasReachedGate = step?.Hold === null && step.Share === rollout.Share && step.Share < 100;
  return rollout.State === "paused" && !rollout.IsHalted && hasReachedGate;
}

export function hasFailed({ IsHalted, Checks }: RolloutStatus): boolean {
  return IsHalted || Checks.some(({ State }) => State === "failing");
}

/** List the commands that make sense in the rollout's state. */
export function listVerbs(rollout: RolloutStatus): RolloutVerb[] {
  const stepsLeft = rollout.Steps.length - rollout.Step;
  const promotions: RolloutVerb[] = [];
  if (stepsLeft > 1) promotions.push("promote-full");
  if (stepsLeft > 0) promotions.push("promote");
  switch (rollout.State) {
    case "starting":
      return ["abort", "pause"];
    case "holding":
      return ["abort", "pause", ...promotions];
    case "paused":
      if (rollout.Share === 100) return ["abort", "resume", "complete"];
      return isAtGate(rollout) ? ["abort", ...promotions] : ["abort", "resume", ...promotions];
    case "baking":
      return ["abort", "complete"];
    case "aborted":
      return rollout.IsOutdated ? [] : ["retry"];
    default:
      return [];
  }
}

/** Split a message at the task that it names as failed, as in `web.1.ID failed: …`. */
export function findFailedTask(message: string) {
  const match = /([\w-]+)\.(\w+)\.([a-z0-9]{25})(?= failed)/.exec(message);
  if (!match) return undefined;
  const [text, service = "", slot, id = ""] = match;
  const [before, after] = [message.slice(0, match.index), message.slice(match.index + text.length)];
  return { before, after, service, id, name: `${service}.${slot}` };
}

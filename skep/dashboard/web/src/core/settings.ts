/** Describe the settings of a service's spec in words. */

import type * as api from "~/api/types";
import { formatBytes, formatCores, formatCount, formatNs } from "./format";
import { quote } from "./shell";

const join = (parts: unknown[]) => parts.filter(Boolean).join(", ");

export const formatCommand = (words: string[]) => words.map(quote).join(" ");

export function formatResources(amount?: api.Limit | null): string {
  const { NanoCPUs, MemoryBytes } = amount ?? {};
  return join([
    NanoCPUs && `${formatCores(NanoCPUs)} cores`,
    MemoryBytes && formatBytes(MemoryBytes),
  ]);
}

export function formatMount({ Type, Source, Target, ReadOnly }: api.Mount): string {
  const source = Type === "volume" ? Source || "anonymous volume" : `${Type} ${Source ?? ""}`;
  return `${source.trim()} → ${Target}${ReadOnly ? " (read-only)" : ""}`;
}

/** Return a health check's command, and its timing. An image may have a check of its own. */
export function describeHealthCheck(check?: api.HealthConfig | null): [string, string] {
  const [kind, ...words] = check?.Test ?? [];
  if (kind === "NONE") return ["", "disabled"];
  const timing = join([
    check?.Interval && `every ${formatNs(check.Interval)}`,
    check?.Timeout && `timeout ${formatNs(check.Timeout)}`,
    check?.Retries && `unhealthy after ${formatCount(check.Retries, "failure")}`,
    check?.StartPeriod && `start period ${formatNs(check.StartPeriod)}`,
  ]);
  if (!kind) return ["", `as defined by the image, if at all${timing && ` (${timing})`}`];
  return [kind === "CMD-SHELL" ? words.join(" ") : formatCommand(words), timing];
}

export function describeUpdates(labels: Record<string, string>, policy?: api.UpdateConfig | null) {
  const strategy = labels["skep.rollout.strategy"];
  const steps = labels["skep.rollout.steps"];
  if (strategy && strategy.toLowerCase() !== "rolling")
    return join([strategy, steps && `steps ${steps}`]);
  if (!policy) return "";
  return join([
    policy.Parallelism ? `${formatCount(policy.Parallelism, "task")} at a time` : "all at once",
    policy.Order,
    policy.Delay && `${formatNs(policy.Delay)} apart`,
    policy.Monitor && `watched for ${formatNs(policy.Monitor)}`,
    `${policy.FailureAction} on failure`,
  ]);
}

export function describeRestarts(policy: api.RestartPolicy | null | undefined, isJob: boolean) {
  const { Condition, Delay, MaxAttempts, Window } = policy ?? {};
  if (Condition === "none") return "never";
  return join([
    Condition === "on-failure" || isJob ? "on failure" : "always",
    Delay && `after ${formatNs(Delay)}`,
    MaxAttempts &&
      `at most ${formatCount(MaxAttempts, "time")}${Window ? ` in ${formatNs(Window)}` : ""}`,
  ]);
}

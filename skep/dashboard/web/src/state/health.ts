/** The findings of `skep status`, as corrections of the states that badges show. */

import type { Finding, Overview } from "~/api/types";
import { isKnownError } from "~/core/findings";
import { useMay } from "./context";
import { useQuery } from "./query";

/** Returns the state of an object, given a test for its findings; nothing if it works. */
export type GetHealth = (isOwn: (finding: Finding) => boolean) => string | undefined;

export function useHealth(): GetHealth {
  const mayInspect = useMay()("inspect cluster");
  const { data, error } = useQuery<Overview>(mayInspect && "/cluster/overview");
  return (isOwn) => {
    if (!mayInspect) return undefined;
    if (error || data?.IsStale) return "unknown";
    if (!data) return "checking";
    const { Problems, Counts } = data;
    if (Problems.filter(isOwn).some(isKnownError)) return "failing";
    const areErrorsOmitted = (Counts.error ?? 0) > Problems.length;
    const isUnknown = Problems.some((f) => f.IsUnknown && (isOwn(f) || f.Kind === "cluster"));
    return isUnknown || areErrorsOmitted ? "unknown" : undefined;
  };
}

/** Order and group problems as `skep status` does. */

interface Problem {
  Level: string;
  Kind: string;
  IsUnknown?: boolean;
  IsCause?: boolean;
  NodeID?: string;
}

export const isKnownError = ({ Level, IsUnknown }: Problem) => Level === "error" && !IsUnknown;

export const isAboutApplication = ({ Kind }: Problem) => Kind === "service" || Kind === "stack";

function rank(problem: Problem): number {
  const urgency = problem.IsUnknown ? 1 : isKnownError(problem) ? 0 : 2;
  return 2 * urgency + (isAboutApplication(problem) ? 0 : 1);
}

/** Return each cause with its effects. The worst harm comes first, also among the effects. */
export function groupByCause<T extends Problem>(problems: T[]): [T, T[]][] {
  const causes = new Map(problems.filter((p) => p.IsCause).map((p) => [p.NodeID, p]));
  const groups = new Map<T, T[]>();
  for (const problem of [...problems].sort((a, b) => rank(a) - rank(b))) {
    const cause = causes.get(problem.NodeID) ?? problem;
    const effects = groups.get(cause) ?? [];
    groups.set(cause, problem === cause ? effects : [...effects, problem]);
  }
  return [...groups];
}

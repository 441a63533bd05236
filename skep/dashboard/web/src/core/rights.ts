/** Decide which pages and actions to offer. The server decides again at each request. */

import type { ScopeStatus, WhoAmI } from "~/api/types";

/** Return whether a user has a right in a stack; without a stack, in any scope. */
export function hasRight(
  user: WhoAmI,
  scopes: ScopeStatus[],
  right: string,
  stack?: string,
): boolean {
  const [verb = "", kind = ""] = right.split(" ");
  const covers = (scope: string) =>
    scope === "*" ||
    stack === undefined ||
    listStacks(scopes, scope).some((entry) => matchesStack(entry, stack));
  return (
    user.IsUnrestricted ||
    Object.entries(user.Rights).some(
      ([scope, kinds]) => covers(scope) && kinds[kind]?.includes(verb),
    )
  );
}

function listStacks(scopes: ScopeStatus[], name: string): string[] {
  return scopes.find((scope) => scope.Name === name)?.Scope.Stacks ?? [name];
}

function matchesStack(entry: string, stack: string): boolean {
  const prefix = entry.slice(0, -1);
  return entry.endsWith("*")
    ? stack.startsWith(prefix) && /^[a-z0-9-]+$/.test(stack.slice(prefix.length))
    : entry === stack;
}

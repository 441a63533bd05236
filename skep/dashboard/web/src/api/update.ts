/** Change one field of a service's or node's spec, as the docker command does. */

import { withQuery } from "~/core/url";
import { get, post } from "./http";
import type { Node, Service } from "./types";

export async function updateSpec<T extends Service | Node>(
  target: string,
  change: (spec: T["Spec"]) => void,
): Promise<object> {
  const { Spec, Version } = await get<T>(target, { reviver: keepLargeNumber });
  change(Spec);
  return post(withQuery(`${target}/update`, { version: Version.Index }), Spec);
}

/** Keep the digits of a 64-bit integer, such as a ulimit, which JavaScript would round. */
function keepLargeNumber(key: string, value: unknown, context?: { source: string }): unknown {
  if (typeof value !== "number" || Math.abs(value) <= Number.MAX_SAFE_INTEGER) return value;
  const { rawJSON } = JSON as { rawJSON?: (text: string) => unknown };
  if (rawJSON && context) return rawJSON(context.source);
  throw new Error(`this browser would round the number in ${key}: use the command line instead`);
}

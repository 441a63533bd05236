/** Build addresses from text that users chose. */

export const BASE = "/dashboard";

export type Params = Record<string, string | number | boolean | object | undefined>;

/** Template tag for a path; each value becomes one quoted segment. */
export function path(parts: TemplateStringsArray, ...values: (string | number)[]): string {
  return String.raw(parts, ...values.map(encodeURIComponent));
}

/** Append a query. Empty values are omitted, and objects are sent as JSON. */
export function withQuery(target: string, params: Params): string {
  const query = new URLSearchParams();
  for (const [name, value] of Object.entries(params)) {
    if (value === undefined || value === "") continue;
    query.set(name, typeof value === "object" ? JSON.stringify(value) : String(value));
  }
  return query.size ? `${target}?${query}` : target;
}

/** Return whether a link may lead to this address: HTTP or HTTPS, and no wildcard host. */
export function isWebAddress(address: string): boolean {
  return /^https?:\/\/[\w[]/.test(address) && URL.canParse(address);
}

/** Return the page with a service's log, or with one task's. It also works if the task is gone. */
export function getLogPage(service: string, task?: string): string {
  return withQuery(path`/services/${service}/logs`, { task });
}

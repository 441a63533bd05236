/** The address bar. It holds the page and all of its filters, so every view can be shared. */

import { BASE, type Params, withQuery } from "~/core/url";
import { Store, useStore } from "./store";

const address = new Store(new URL(location.href));

export function startRouter(): void {
  addEventListener("popstate", () => address.set(new URL(location.href)));
}

export function navigate(url: string): void {
  history.pushState(null, "", url);
  address.set(new URL(location.href));
}

export function replaceAddress(url: string): void {
  history.replaceState(null, "", url);
  address.set(new URL(location.href));
}

/** Return the segments of the path below /dashboard. */
export function useSegments(): string[] {
  const segments = useStore(address).pathname.slice(BASE.length).split("/").filter(Boolean);
  try {
    return segments.map(decodeURIComponent);
  } catch {
    return segments; // an invalid escape names no object, so the page reports that
  }
}

export function useParams(): Record<string, string | undefined> {
  return Object.fromEntries(useStore(address).searchParams);
}

/** Change parameters of the address. A changed filter returns to a list's first page. */
export function setParams(changes: Params): void {
  const params = { ...Object.fromEntries(address.value.searchParams), page: "", ...changes };
  replaceAddress(withQuery(location.pathname, params));
}

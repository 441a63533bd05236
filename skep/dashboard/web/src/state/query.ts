/**
 * Responses that stay current. An event only signals a change: each query then asks the server
 * again, so the page holds no copy of the cluster's state that could drift.
 */

import { useLayoutEffect, useState } from "preact/hooks";
import { type ApiError, get } from "~/api/http";
import { endSession } from "./session";
import { Store, useStore } from "./store";
import { isVisible } from "./tab";

const MIN_PAUSE_MS = 200;
const ERROR_PAUSE_MS = 1000;
const MAX_PAUSE_MS = 3000;

export interface Query<T> {
  /** The last response. It stays during a temporary error. */
  data?: T;
  error?: ApiError;
}

interface Schedule {
  /** The time between requests without a change. */
  everyMs?: number;
  /** For data that no event announces, such as statistics. */
  ignoresEvents?: boolean;
  /** A value whose change causes a request at once. */
  version?: unknown;
}

const refreshes = new Store<"event" | "all">("all");

export const refreshAfterEvent = () => refreshes.set("event");
export const refreshAll = () => refreshes.set("all");

/** Follow a GET route of the API. Without a target, nothing is requested. */
export function useQuery<T>(target: string | false | undefined, schedule: Schedule = {}): Query<T> {
  const [query, setQuery] = useState<Query<T> & { target?: string }>({});
  const isShown = useStore(isVisible);
  useLayoutEffect(() => {
    if (!target || !isShown) return;
    // The previous target's data stays meanwhile, so that a list does not flicker in a search.
    return poll<T>(target, schedule, ({ data, error }) =>
      setQuery((previous) => {
        const mayKeep = error?.isTemporary && previous.target === target;
        return { data: mayKeep ? previous.data : data, error, target };
      }),
    );
  }, [target, isShown, schedule.everyMs, schedule.version]);
  return target ? query : {};
}

function poll<T>(
  target: string,
  { everyMs = 5000, ignoresEvents }: Schedule,
  onResult: (result: Query<T>) => void,
): () => void {
  const controller = new AbortController();
  const { signal } = controller;
  let wake = () => {};

  async function run() {
    while (!signal.aborted) {
      // Created before the request, so that a change during the request causes another.
      const change = new Promise<void>((resolve) => {
        wake = resolve;
      });
      const startMs = performance.now();
      const result: Query<T> = await get<T>(target, { signal }).then(
        (data) => ({ data }),
        (error) => ({ error }),
      );
      if (signal.aborted) return;
      const { error } = result;
      onResult(result);
      if (error?.status === 401) return endSession(error.message);
      if (error?.status === 403) return; // each refusal would add a record to the audit log
      // A slow manager gets as much rest as the request took.
      const restMs = Math.min(performance.now() - startMs, MAX_PAUSE_MS);
      await sleep(Math.max(MIN_PAUSE_MS, restMs, error?.retryAfterMs ?? 0));
      if (error?.isTemporary) await sleep(ERROR_PAUSE_MS);
      else await Promise.race([change, sleep(everyMs - MIN_PAUSE_MS)]);
    }
  }

  const unsubscribe = refreshes.subscribe((cause) => {
    if (cause === "all" || !ignoresEvents) wake();
  });
  void run();
  return () => {
    controller.abort();
    unsubscribe();
  };
}

const sleep = (ms: number) => new Promise((resolve) => setTimeout(resolve, ms));

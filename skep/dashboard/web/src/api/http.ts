/** Requests to the dashboard's server, which passes those below /api on to the cluster. */

import { BASE } from "~/core/url";

const KEY_ITEM = "skep.session-key";
const READ_TIMEOUT_MS = 20_000;
const WRITE_TIMEOUT_MS = 60_000;

/** One page of a summary or of statistics. */
export interface Paged<Row> {
  Items: Row[];
  Total: number;
}

/** A failed request. The status is 0 if there was no response. */
export class ApiError extends Error {
  constructor(
    message: string,
    readonly status = 0,
    readonly retryAfterMs = 0,
  ) {
    super(message);
  }

  get isTemporary(): boolean {
    return this.status === 0 || this.status === 429 || this.status >= 500;
  }
}

/** The half of the session that other ports of this host cannot read, unlike its cookie. */
export const sessionKey = {
  get: () => localStorage.getItem(KEY_ITEM) ?? "",
  set: (key: string) => localStorage.setItem(KEY_ITEM, key),
  clear: () => localStorage.removeItem(KEY_ITEM),
};

interface RequestOptions {
  body?: unknown;
  signal?: AbortSignal;
  reviver?: Parameters<typeof JSON.parse>[1];
}

export async function request<T>(
  method: string,
  target: string,
  options: RequestOptions = {},
): Promise<T> {
  const [response, text] = await exchange(method, target, options);
  if (response.ok) return JSON.parse(text || "{}", options.reviver);
  const retryAfterMs = 1000 * (Number(response.headers.get("Retry-After")) || 0);
  const message = parseMessage(text) ?? `the server responded with status ${response.status}`;
  throw new ApiError(message, response.status, retryAfterMs);
}

export const get = <T>(target: string, options?: RequestOptions) =>
  request<T>("GET", `/api${target}`, options);

export const post = <T = object>(target: string, body?: unknown) =>
  request<T>("POST", `/api${target}`, { body });

async function exchange(method: string, target: string, { body, signal }: RequestOptions) {
  const isRead = method === "GET";
  const timeout = AbortSignal.timeout(isRead ? READ_TIMEOUT_MS : WRITE_TIMEOUT_MS);
  try {
    const response = await fetch(BASE + target, {
      method,
      headers: { "Content-Type": "application/json", "Skep-Session-Key": sessionKey.get() },
      body: JSON.stringify(body),
      signal: AbortSignal.any(signal ? [signal, timeout] : [timeout]),
    });
    return [response, await response.text()] as const;
  } catch {
    const doubt = isRead ? "" : "; the request may have taken effect";
    throw new ApiError(`${location.host} does not respond${doubt}`);
  }
}

function parseMessage(text: string): string | undefined {
  try {
    return JSON.parse(text).message.replace(/^rpc error: code = \w+ desc = /, "");
  } catch {
    return undefined; // a proxy's error page
  }
}

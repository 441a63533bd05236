/** The API's streams, over WebSockets: browsers allow only six HTTP connections to a host. */

import { BASE } from "~/core/url";
import { ApiError, sessionKey } from "./http";

const NORMAL_CLOSURE = 1000;
const FIRST_RETRY_MS = 250;
const MAX_RETRY_MS = 4000;

export interface Stream {
  send(data: Uint8Array<ArrayBuffer>): void;
  /** End the stream. No handler is called afterwards. */
  close(): void;
}

interface StreamHandlers {
  onOpen(): void;
  onData(data: Uint8Array): void;
  onEnd(error?: ApiError): void;
}

export function openStream(target: string, handlers: StreamHandlers): Stream {
  const url = `${location.origin.replace(/^http/, "ws")}${BASE}/api${target}`;
  const socket = new WebSocket(url, ["skep", `key.${sessionKey.get()}`]);
  let refusal: ApiError | undefined;
  socket.binaryType = "arraybuffer";
  socket.onmessage = ({ data }) => {
    if (typeof data !== "string") return handlers.onData(new Uint8Array(data));
    const { Status, message } = JSON.parse(data);
    if (Status < 400) handlers.onOpen();
    else refusal = new ApiError(message, Status);
  };
  socket.onclose = ({ code }) => {
    const loss = code === NORMAL_CLOSURE ? undefined : new ApiError("the connection was lost");
    handlers.onEnd(refusal ?? loss);
  };
  return {
    send(data) {
      if (socket.readyState === WebSocket.OPEN) socket.send(data);
    },
    close() {
      socket.onmessage = socket.onclose = null;
      socket.close();
    },
  };
}

export type StreamState = "connecting" | "open" | ApiError;

interface Follower<Line> {
  /** Return the address of the next connection, which continues after the lines so far. */
  getTarget(): string;
  onLines(lines: Line[]): void;
  onState(state: StreamState): void;
  /** For a stream with keepalives: the silence after which its connection counts as lost. */
  maxSilenceMs?: number;
}

/** Read a stream of JSON lines, and reconnect unless it is refused. Returns a function to stop. */
export function followLines<Line>(follower: Follower<Line>): () => void {
  let stream: Stream;
  let timer = 0;
  let retryMs = FIRST_RETRY_MS;
  let connectedAtMs = 0;

  function connect() {
    const decoder = new TextDecoder();
    let unfinished = "";
    connectedAtMs = performance.now();
    resetSilenceTimer();
    stream = openStream(follower.getTarget(), {
      onOpen: () => follower.onState("open"),
      onData(data) {
        resetSilenceTimer();
        const lines = (unfinished + decoder.decode(data, { stream: true })).split("\n");
        unfinished = lines.pop() ?? "";
        follower.onLines(lines.map((line) => JSON.parse(line)));
      },
      onEnd: reconnect,
    });
  }

  function resetSilenceTimer() {
    clearTimeout(timer);
    if (follower.maxSilenceMs) timer = setTimeout(() => reconnect(), follower.maxSilenceMs);
  }

  function reconnect(error = new ApiError("the stream has ended")) {
    stop();
    follower.onState(error);
    const hasLasted = performance.now() - connectedAtMs > MAX_RETRY_MS;
    retryMs = hasLasted ? FIRST_RETRY_MS : Math.min(2 * retryMs, MAX_RETRY_MS);
    if (error.isTemporary) timer = setTimeout(connect, Math.max(retryMs, error.retryAfterMs));
  }

  function stop() {
    clearTimeout(timer);
    stream.close();
  }

  connect();
  return stop;
}

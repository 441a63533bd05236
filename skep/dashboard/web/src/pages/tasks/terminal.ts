/** Connect xterm.js to an exec. This module is large, so it is loaded at its first use. */

import { FitAddon } from "@xterm/addon-fit";
import { Terminal } from "@xterm/xterm";
import { get, post } from "~/api/http";
import { openStream, type Stream } from "~/api/stream";
import { path } from "~/core/url";
import "./adopted-style";

const MAX_MESSAGE_BYTES = 16 * 1024;

interface Options {
  /** Ends the connection, and removes the terminal. */
  signal: AbortSignal;
  onOpen(): void;
}

/** Run a command in a task, and return its exit code. */
export async function runInTerminal(
  element: HTMLElement,
  task: string,
  command: string[],
  options: Options,
): Promise<number> {
  options.signal.throwIfAborted();
  const terminal = createTerminal(element, options.signal);
  const input = bufferInput(terminal);
  terminal.focus();
  const { Id } = await post<{ Id: string }>(path`/containers/${task}/exec`, {
    Cmd: command,
    Env: ["TERM=xterm-256color"],
    ConsoleSize: [terminal.rows, terminal.cols],
    Tty: true,
    AttachStdin: true,
    AttachStdout: true,
    AttachStderr: true,
  });
  options.signal.throwIfAborted();
  await attach(terminal, path`/exec/${Id}`, input, options);
  const exec = await get<{ Running: boolean; ExitCode: number }>(path`/exec/${Id}/json`);
  if (exec.Running) throw new Error("the connection was lost");
  return exec.ExitCode;
}

function createTerminal(element: HTMLElement, signal: AbortSignal): Terminal {
  const { fontFamily, color, backgroundColor } = getComputedStyle(element);
  const terminal = new Terminal({
    fontFamily,
    fontSize: 13,
    lineHeight: 1.2,
    scrollback: 5000,
    minimumContrastRatio: 4.5,
    screenReaderMode: matchMedia("(pointer: fine)").matches, // it ignores the keyboards of phones
    theme: { foreground: color, background: backgroundColor },
  });
  const fit = new FitAddon();
  const observer = new ResizeObserver(() => fit.fit());
  terminal.loadAddon(fit);
  terminal.attachCustomKeyEventHandler((event) => !(event.shiftKey && event.key === "Tab"));
  terminal.open(element);
  fit.fit();
  observer.observe(element);
  signal.addEventListener("abort", () => {
    observer.disconnect();
    terminal.dispose();
  });
  return terminal;
}

/** Keep the keys that are typed before the stream opens. The result sends them, and all later ones. */
function bufferInput(terminal: Terminal): (stream: Stream) => void {
  const typed: string[] = [];
  let send = (text: string): unknown => typed.push(text);
  terminal.onData((text) => send(text));
  return (stream) => {
    send = (text) => {
      const bytes = new TextEncoder().encode(text);
      for (let start = 0; start < bytes.length; start += MAX_MESSAGE_BYTES) {
        stream.send(bytes.subarray(start, start + MAX_MESSAGE_BYTES));
      }
    };
    send(typed.join(""));
  };
}

function attach(
  terminal: Terminal,
  exec: string,
  connectInput: (stream: Stream) => void,
  { signal, onOpen }: Options,
): Promise<void> {
  return new Promise((resolve, reject) => {
    const stream = openStream(`${exec}/start`, {
      onOpen() {
        connectInput(stream);
        onOpen();
      },
      onData: (data) => terminal.write(data),
      onEnd(error) {
        resizing.dispose();
        if (error) reject(error);
        else resolve();
      },
    });
    // A resize fails if the command has just ended, which the stream reports.
    const resizing = terminal.onResize(({ rows, cols }) =>
      post(`${exec}/resize?h=${rows}&w=${cols}`).catch(() => {}),
    );
    signal.addEventListener("abort", stream.close);
  });
}

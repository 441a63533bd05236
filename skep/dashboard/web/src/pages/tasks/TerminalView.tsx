import { useEffect, useLayoutEffect, useRef, useState } from "preact/hooks";
import type { TaskSummary } from "~/api/types";
import { capitalize } from "~/core/format";
import { sh, splitWords } from "~/core/shell";
import { useMay } from "~/state/context";
import { Command } from "~/ui/Command";
import { Card } from "~/ui/layout";
import { Empty } from "~/ui/states";
import { hasProcess } from "~/widgets/TaskList";

/** Only a click starts the command: any site can link to this page. */
export function TerminalView({ task }: { task: TaskSummary }) {
  const [command, setCommand] = useState("sh");
  const [isRunning, setRunning] = useState(false);
  const [status, setStatus] = useState("");
  const frame = useRef<HTMLDivElement>(null);
  const screen = useRef<HTMLDivElement>(null);
  const controller = useRef<AbortController>(null);
  const mayExec = useMay()("exec container", task.Stack);
  const [module, setModule] = useState<typeof import("./terminal")>();
  useLayoutEffect(() => () => controller.current?.abort(), []);
  // Loaded in advance, so that the terminal has the focus from the first key after the click.
  useEffect(() => {
    if (mayExec) import("./terminal").then(setModule, (error) => setStatus(`${error}.`));
  }, [mayExec]);

  async function run(event: Event) {
    event.preventDefault();
    if (!module) return;
    controller.current?.abort();
    controller.current = new AbortController();
    const { signal } = controller.current;
    setRunning(true);
    setStatus("Connecting…");
    try {
      (frame.current as HTMLElement).hidden = false; // before the next render, for the focus
      const exitCode = await module.runInTerminal(
        screen.current as HTMLElement,
        task.ID,
        splitWords(command),
        {
          signal,
          onOpen: () =>
            setStatus("Connected. Shift+Tab leaves the terminal. Type exit when you are done."),
        },
      );
      setStatus(`The command exited with ${exitCode}.`);
    } catch (error) {
      setStatus(`${capitalize((error as Error).message)}.`);
    }
    setRunning(false);
  }

  if (!mayExec)
    return (
      <Empty icon="secrets" title="Not allowed">
        A terminal needs the right “exec container”.
      </Empty>
    );
  const form = hasProcess(task) && (
    <form class="row" onSubmit={run}>
      <input
        aria-label="Command"
        size={12}
        required
        autocapitalize="off"
        spellcheck={false}
        value={command}
        onInput={(event) => setCommand(event.currentTarget.value)}
      />
      <button type="submit" class="primary" disabled={isRunning || !module}>
        Connect
      </button>
    </form>
  );
  return (
    <>
      <Card title="Terminal" tools={form}>
        {!status && (
          <Empty
            icon="terminal"
            title={form ? `Connect to run a command in ${task.Name}` : "This task is not running"}
          />
        )}
        <div ref={frame} class="terminal-frame" hidden={!status}>
          <div ref={screen} />
        </div>
        <footer hidden={!status}>
          <span role="status">{status}</span>
        </footer>
      </Card>
      <Command text={sh`docker exec -it ${task.Name}.${task.ID} ` + command} />
    </>
  );
}

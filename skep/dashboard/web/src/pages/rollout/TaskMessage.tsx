import { useEffect } from "preact/hooks";
import { followLog } from "~/api/logs";
import type { StackLogLine } from "~/api/types";
import { findFailedTask } from "~/core/rollout";
import { getLogPage, path } from "~/core/url";
import { useMay } from "~/state/context";
import { useTail } from "~/state/tail";
import { Link } from "~/ui/Link";
import { LastLines } from "~/widgets/Findings";

const LINE_COUNT = 8;

interface Props {
  stack: string;
  message: string;
  hasLines?: boolean;
}

/** A rollout's message. If it names a failed task, the name links to that task's log. */
export function TaskMessage({ stack, message, hasLines }: Props) {
  const task = findFailedTask(message);
  if (!useMay()("logs service", stack) || !task) return <>{message}</>;
  return (
    <>
      {task.before}
      <Link to={getLogPage(task.service, task.id)} class="in-text">
        {task.name}
      </Link>
      {task.after}
      {hasLines && <TaskLines key={task.id} service={task.service} task={task.id} />}
    </>
  );
}

function TaskLines({ service, task }: { service: string; task: string }) {
  const { items, append } = useTail<StackLogLine>(LINE_COUNT, false);
  const source = path`/services/${service}/log-lines`;
  useEffect(() => followLog(source, { task, tail: LINE_COUNT, kept: true }, append, () => {}), []);
  return <LastLines lines={items.map((line) => line.Error || line.Text)} />;
}

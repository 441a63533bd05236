import { useState } from "preact/hooks";
import type { TaskSummary } from "~/api/types";
import { formatImage } from "~/core/format";
import { getLogPage, path } from "~/core/url";
import { useMay } from "~/state/context";
import { useParams } from "~/state/router";
import { useList, useUsage } from "~/state/summary";
import { Badge } from "~/ui/Badge";
import { SearchBox, Segments } from "~/ui/filters";
import { Icon } from "~/ui/Icon";
import { Link, ObjectLink } from "~/ui/Link";
import { Card } from "~/ui/layout";
import { Empty } from "~/ui/states";
import { PagedTable } from "~/ui/Table";
import { RelativeTime } from "~/ui/Time";
import { listTrafficColumns } from "./traffic";

const STATES: [string, string][] = [
  ["current", "Current"],
  ["problems", "Problems"],
  ["all", "All"],
];

interface Props {
  title?: string;
  /** Start with the ended tasks too, whose errors say why nothing runs. */
  isDown?: boolean;
  hasTraffic?: boolean;
  filters: { service?: string; stack?: string; node?: string; secret?: string };
}

export function TaskList({ title = "Tasks", isDown, hasTraffic, filters }: Props) {
  const [firstState] = useState(isDown ? "all" : "current");
  const { state = firstState } = useParams();
  const list = useList("tasks", { ...filters, state });
  const getStats = useUsage("tasks", hasTraffic ? list : {});
  const may = useMay();
  const tools = (
    <>
      <Segments label="State" param="state" options={STATES} current={state} />
      <SearchBox label="Search tasks" />
    </>
  );
  return (
    <Card title={title} tools={tools}>
      <PagedTable
        list={list}
        empty={
          state === "problems" ? (
            <Empty icon="good" title="No task has a problem" />
          ) : (
            <Empty icon="tasks" title="No tasks" />
          )
        }
        columns={[
          { title: "Task", cell: (task) => <TaskName task={task} /> },
          { title: "State", cell: (task) => <TaskBadge task={task} /> },
          Boolean(filters.secret) && { title: "Version", cell: (task) => `v${task.SecretVersion}` },
          !filters.node && {
            title: "Node",
            cell: (task) => <ObjectLink kind="node" name={task.Node} id={task.NodeID} />,
          },
          {
            title: "Image",
            cell: (task) => <code title={task.Image}>{formatImage(task.Image)}</code>,
          },
          ...listTrafficColumns(list.data?.Items, (task) => getStats(task)?.Traffic),
          { title: "Since", cell: (task) => <RelativeTime time={task.Since} /> },
          { title: "Reason", kind: "text", cell: getReason },
          (may("exec container") || may("logs service")) && {
            title: "Actions",
            kind: "actions",
            cell: (task) => (
              <>
                {task.NodeID && may("logs service", task.Stack) && <LogLink task={task} />}
                {hasProcess(task) && may("exec container", task.Stack) && (
                  <TerminalLink task={task} />
                )}
              </>
            ),
          },
        ]}
      />
    </Card>
  );
}

/** A task that is `starting` runs already, but is not healthy yet. */
export const hasProcess = (task: TaskSummary) => ["starting", "running"].includes(task.State);

export const getReason = (task: TaskSummary) =>
  task.Error || (task.State === "running" ? "" : task.Message);

export function TaskBadge({ task: { State, DesiredState } }: { task: TaskSummary }) {
  const isStopping = State === "running" && ["shutdown", "remove"].includes(DesiredState);
  // Unlike a ready node, a ready task has not started yet.
  return (
    <Badge state={isStopping ? "stopping" : State} tone={State === "ready" ? "busy" : undefined} />
  );
}

function TaskName({ task }: { task: TaskSummary }) {
  const name = task.Name.replace(task.NodeID, task.Node);
  return (
    <>
      <ObjectLink kind="task" name={name} id={task.ID} />{" "}
      {task.Side && <small class={`side ${task.Side}`}>{task.Side}</small>}
    </>
  );
}

function LogLink({ task }: { task: TaskSummary }) {
  return (
    <Link to={getLogPage(task.Service, task.ID)} class="icon-link" label={`Log of ${task.Name}`}>
      <Icon name="log" />
    </Link>
  );
}

function TerminalLink({ task }: { task: TaskSummary }) {
  return (
    <Link
      to={path`/tasks/${task.ID}/terminal`}
      class="icon-link"
      label={`Terminal of ${task.Name}`}
    >
      <Icon name="terminal" />
    </Link>
  );
}

import type { TaskSummary } from "~/api/types";
import {
  capitalize,
  formatImage,
  formatMs,
  formatPercent,
  formatRate,
  shortenDigests,
} from "~/core/format";
import { sh } from "~/core/shell";
import { path } from "~/core/url";
import { useMay } from "~/state/context";
import { useEvents } from "~/state/events";
import { useHistory } from "~/state/history";
import { ObjectLink } from "~/ui/Link";
import { Card, Facts, PageHeader, Tabs } from "~/ui/layout";
import { Notice } from "~/ui/states";
import { RelativeTime } from "~/ui/Time";
import { LoadCharts } from "~/widgets/LoadCharts";
import { Logs } from "~/widgets/Logs";
import { ObjectPage } from "~/widgets/ObjectPage";
import { TaskBadge } from "~/widgets/TaskList";
import { getErrorPercent } from "~/widgets/traffic";
import { TerminalView } from "./TerminalView";

export function TaskPage({ name, tab }: { name: string; tab: string }) {
  return (
    <ObjectPage kind="tasks" name={name}>
      {(task) => <Task task={task} tab={tab} />}
    </ObjectPage>
  );
}

function Task({ task, tab }: { task: TaskSummary; tab: string }) {
  const { ID, Service, Stack } = task;
  useEvents({ service: [Service] });
  const may = useMay();
  const servicePath = path`/services/${Service}`;
  const stats = useHistory("tasks", !tab && { service: [Service], id: [ID] });
  const traffic = stats.data?.Items[0]?.Traffic;
  const facts = {
    ID: <code>{ID}</code>,
    Node: task.Node && <ObjectLink kind="node" name={task.Node} id={task.NodeID} />,
    Image: <code title={task.Image}>{shortenDigests(task.Image)}</code>,
    Side: task.Side,
    Requests: traffic && formatRate(traffic.RequestsPerSecond),
    Errors: traffic && formatPercent(getErrorPercent(traffic)),
    "Latency p95": traffic && formatMs(traffic.LatencyP95Ms),
    "Exit code": `${task.ExitCode ?? ""}`,
    "Desired state": task.DesiredState,
    Message: task.Message,
    Since: <RelativeTime time={task.Since} />,
  };
  const details = (
    <>
      <Card title="Details">
        <Facts facts={facts} />
      </Card>
      {stats.data?.Total !== 0 && <LoadCharts stats={stats} hasPeriods={false} />}
    </>
  );
  const logs = (
    <Logs
      source={`${servicePath}/log-lines`}
      task={ID}
      taskCount={1}
      command={sh`skep service logs -f ${ID}`}
    />
  );
  return (
    <>
      <PageHeader
        title={task.Name}
        parents={[
          ["Services", "/services"],
          [Service, servicePath],
        ]}
        badge={<TaskBadge task={task} />}
        subtitle={`${formatImage(task.Image)} · ${task.Node || "no node"}`}
      />
      {task.Error && <Notice tone="bad">{capitalize(task.Error)}</Notice>}
      <Tabs
        base={path`/tasks/${ID}`}
        current={tab}
        tabs={[
          { name: "", label: "Details", content: details },
          { name: "logs", label: "Logs", content: logs, isHidden: !may("logs service", Stack) },
          {
            name: "terminal",
            label: "Terminal",
            content: <TerminalView task={task} />,
            isHidden: !may("exec container", Stack),
          },
        ]}
      />
    </>
  );
}

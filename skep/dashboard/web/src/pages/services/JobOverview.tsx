import type { JobSummary, ServiceSummary, TaskSummary } from "~/api/types";
import { formatDuration } from "~/core/format";
import { getLogPage } from "~/core/url";
import { useMay } from "~/state/context";
import { useHistory } from "~/state/history";
import { useList } from "~/state/summary";
import { Badge } from "~/ui/Badge";
import { Link, ObjectLink } from "~/ui/Link";
import { Card, Facts } from "~/ui/layout";
import { Empty } from "~/ui/states";
import { PagedTable } from "~/ui/Table";
import { FullTime, RelativeTime } from "~/ui/Time";
import { Problems } from "~/widgets/Findings";
import { LoadCharts } from "~/widgets/LoadCharts";
import { TaskBadge } from "~/widgets/TaskList";
import { ServiceVolumesCard } from "./ServiceVolumes";
import { Settings } from "./Settings";

/** A job's schedule and runs. It has graphs only while it runs. */
export function JobOverview({ service, job }: { service: ServiceSummary; job: JobSummary }) {
  const stats = useHistory("services", service.RunningTasks > 0 && { id: [service.ID] });
  const facts = {
    Runs: job.Schedule || "After each update, and on request",
    "Next run": job.NextRunAt && <FullTime time={job.NextRunAt} />,
    "Last run": job.LastRunAt ? <FullTime time={job.LastRunAt} /> : "none yet",
    Result: job.State && <Badge state={job.State} />,
  };
  return (
    <>
      <Problems of={{ service: [service.Name] }} />
      <Card title="Schedule">
        <Facts facts={facts} />
      </Card>
      {useMay()("list task", service.Stack) && <Runs service={service} />}
      <ServiceVolumesCard service={service} />
      <Settings service={service} />
      {stats.data?.Items[0]?.Usage && <LoadCharts stats={stats} />}
    </>
  );
}

function Runs({ service: { ID, Name, Stack } }: { service: ServiceSummary }) {
  const list = useList("tasks", { service: ID, sort: "newest" });
  const mayRead = useMay()("logs service", Stack);
  return (
    <Card title="Runs">
      <PagedTable
        list={list}
        empty={<Empty icon="tasks" title="No run yet" />}
        columns={[
          {
            title: "Run",
            cell: (task) => <ObjectLink kind="task" name={`Run ${task.Run}`} id={task.ID} />,
          },
          { title: "Result", cell: (task) => <TaskBadge task={task} /> },
          {
            title: "Started",
            cell: (task) => <RelativeTime time={task.StartedAt || task.Since} />,
          },
          { title: "Duration", cell: formatRunTime },
          { title: "Exit code", kind: "number", cell: (task) => `${task.ExitCode ?? ""}` },
          {
            title: "Node",
            cell: (task) =>
              task.Node && <ObjectLink kind="node" name={task.Node} id={task.NodeID} />,
          },
          { title: "Reason", kind: "text", cell: (task) => task.Error },
          mayRead && {
            title: "Actions",
            kind: "actions",
            cell: (task) => task.NodeID && <Link to={getLogPage(Name, task.ID)}>Log</Link>,
          },
        ]}
      />
    </Card>
  );
}

function formatRunTime({ StartedAt, Since, ExitCode }: TaskSummary): string {
  if (!StartedAt || ExitCode === null) return "";
  const seconds = (Date.parse(Since) - Date.parse(StartedAt)) / 1000;
  return seconds < 1 ? "under 1 s" : formatDuration(seconds);
}

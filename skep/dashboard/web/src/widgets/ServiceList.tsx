import type { JobSummary, ResourceUsage, ServiceSummary } from "~/api/types";
import { type Format, formatBytes, formatCores, formatImage, formatNumber } from "~/core/format";
import { isActive } from "~/core/rollout";
import { path } from "~/core/url";
import { useMay } from "~/state/context";
import { type GetHealth, useHealth } from "~/state/health";
import { useList, useUsage } from "~/state/summary";
import { Badge } from "~/ui/Badge";
import { SearchBox } from "~/ui/filters";
import { Link, ObjectLink } from "~/ui/Link";
import { Card } from "~/ui/layout";
import { TaskMeter } from "~/ui/Meter";
import { Empty } from "~/ui/states";
import { PagedTable } from "~/ui/Table";
import { RelativeTime } from "~/ui/Time";
import { listTrafficColumns } from "./traffic";

export function ServiceList({ title, stack }: { title: string; stack?: string }) {
  const list = useList("services", { stack });
  const getStats = useUsage("services", list);
  const getHealth = useHealth();
  const formatUsage = (row: ServiceSummary, format: Format, metric: keyof ResourceUsage) =>
    row.RunningTasks > 0 && format(getStats(row)?.Usage?.[metric]);
  const command =
    useMay()("create service") && !stack && "docker service create --name web -p 8080:80 nginx";
  return (
    <Card title={title} tools={<SearchBox label="Search services" />}>
      <PagedTable
        list={list}
        empty={<Empty icon="services" title="No services yet" command={command} />}
        columns={[
          { title: "Service", cell: (row) => <ObjectLink kind="service" name={row.Name} /> },
          { title: "State", cell: (row) => <ServiceBadge service={row} getHealth={getHealth} /> },
          {
            title: "Tasks",
            cell: (row) => (row.Job ? <NextRun job={row.Job} /> : <TaskMeter of={row} />),
          },
          ...listTrafficColumns(list.data?.Items, (row) => getStats(row)?.Traffic),
          {
            title: "Restarts",
            kind: "number",
            cell: (row) => !row.Job && formatNumber(row.Restarts),
          },
          {
            title: "Image",
            cell: (row) => <code title={row.Image}>{formatImage(row.Image)}</code>,
          },
          {
            title: "Cores",
            kind: "number",
            cell: (row) => formatUsage(row, formatCores, "NanoCPUs"),
          },
          {
            title: "Memory",
            kind: "number",
            cell: (row) => formatUsage(row, formatBytes, "MemoryBytes"),
          },
          { title: "Updated", cell: (row) => <RelativeTime time={row.UpdatedAt} /> },
        ]}
      />
    </Card>
  );
}

function NextRun({ job: { NextRunAt } }: { job: JobSummary }) {
  return (
    <span class="muted">
      {NextRunAt ? (
        <>
          next run <RelativeTime time={NextRunAt} />
        </>
      ) : (
        "job"
      )}
    </span>
  );
}

export function ServiceBadge(props: { service: ServiceSummary; getHealth: GetHealth }) {
  const { service, getHealth } = props;
  if (!isActive(service.RolloutState)) {
    const state = getState(service);
    const health = getHealth(({ Kind, Name }) => Kind === "service" && Name === service.Name);
    return <Badge state={state === "running" ? (health ?? state) : state} />;
  }
  return (
    <Link to={path`/services/${service.Name}/rollout`}>
      <Badge state={`rollout ${service.IsHalted ? "halted" : service.RolloutState}`} />
    </Link>
  );
}

function getState(service: ServiceSummary) {
  const { UpdateState, RolloutState, Mode, RunningTasks, DesiredTasks, Job } = service;
  if (Job) return Job.State || (Job.NextRunAt ? "scheduled" : "idle job");
  // An aborted rollout leaves the update at `rollback_paused`, although nothing is left to do.
  if (UpdateState && !UpdateState.endsWith("completed") && !RolloutState) return UpdateState;
  if (Mode.endsWith("job")) return RunningTasks ? "running" : "idle job";
  if (RunningTasks < DesiredTasks) return RunningTasks ? "degraded" : "down";
  return RunningTasks ? "running" : "stopped";
}

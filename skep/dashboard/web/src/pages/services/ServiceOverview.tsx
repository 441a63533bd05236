import type { Paged } from "~/api/http";
import type { ServiceStats, ServiceSummary, TaskSummary, TrafficStats } from "~/api/types";
import { formatDuration, formatMs, formatNumber, formatPercent } from "~/core/format";
import { getLogPage, path, withQuery } from "~/core/url";
import { useMay } from "~/state/context";
import { useHistory } from "~/state/history";
import { useQuery } from "~/state/query";
import { Badge } from "~/ui/Badge";
import { Link } from "~/ui/Link";
import { Card } from "~/ui/layout";
import { Tile } from "~/ui/Meter";
import { Notice } from "~/ui/states";
import { Table } from "~/ui/Table";
import { RelativeTime } from "~/ui/Time";
import { Problems } from "~/widgets/Findings";
import { LoadCharts } from "~/widgets/LoadCharts";
import { MembersCard } from "~/widgets/Members";
import { TaskList } from "~/widgets/TaskList";
import {
  getErrorPercent,
  hasNotableErrors,
  listTrafficColumns,
  TrafficCharts,
} from "~/widgets/traffic";
import { ServiceVolumesCard } from "./ServiceVolumes";
import { Settings } from "./Settings";

interface Props {
  service: ServiceSummary;
}

/** A service as its users meet it first, then its tasks, and last its resources. */
export function ServiceOverview({ service }: Props) {
  const { ID, Name, Stack, RunningTasks } = service;
  const stats = useHistory("services", { id: [ID] });
  const own = stats.data?.Items[0];
  return (
    <>
      <Problems of={{ service: [Name] }} />
      <div class="grid tiles">
        {own?.Traffic ? <TrafficTiles traffic={own.Traffic} /> : <TaskTiles service={service} />}
        <RestartTile service={service} />
      </div>
      {own?.TrafficReason && <Notice tone="neutral">Traffic: {own.TrafficReason}</Notice>}
      <TrafficCharts services={stats.data?.Items} />
      {own && <RevisionTraffic service={service} stats={own} />}
      <MembersCard service={Name} />
      <ServiceVolumesCard service={service} />
      {useMay()("list task", Stack) && (
        <TaskList
          filters={{ service: ID }}
          isDown={RunningTasks === 0}
          hasTraffic={Boolean(own?.Traffic)}
        />
      )}
      <Settings service={service} />
      <LoadCharts stats={stats} />
    </>
  );
}

function TrafficTiles({ traffic }: { traffic: TrafficStats }) {
  const { Requests, Errors, Status4xx, WindowSeconds } = traffic;
  return (
    <>
      <Tile
        label="Requests"
        value={formatNumber(traffic.RequestsPerSecond)}
        unit="a second"
        note={`${formatNumber(Requests)} in the last ${formatDuration(WindowSeconds)}`}
      />
      <Tile
        label="Errors"
        value={formatPercent(getErrorPercent(traffic))}
        unit="of requests"
        isBad={hasNotableErrors(traffic)}
        note={`${formatNumber(Errors)} failed, ${formatNumber(Status4xx)} with status 4xx`}
      />
      <Tile
        label="Latency"
        value={formatMs(traffic.LatencyP95Ms)}
        unit="at p95"
        note={`p50 ${formatMs(traffic.LatencyP50Ms)}, p99 ${formatMs(traffic.LatencyP99Ms)}`}
      />
    </>
  );
}

function TaskTiles({ service: { RunningTasks, DesiredTasks, Revision, UpdatedAt } }: Props) {
  return (
    <>
      <Tile
        label="Running tasks"
        value={formatNumber(RunningTasks)}
        unit={`of ${formatNumber(DesiredTasks)} wanted`}
        isBad={RunningTasks < DesiredTasks}
      />
      <Tile
        label="Service revision"
        value={formatNumber(Revision)}
        unit=""
        note={
          <>
            updated <RelativeTime time={UpdatedAt} />
          </>
        }
      />
    </>
  );
}

function RestartTile({ service: { ID, Name, Stack, Restarts } }: Props) {
  const may = useMay();
  const params = { service: ID, state: "problems", limit: 10 };
  const { data } = useQuery<Paged<TaskSummary>>(
    may("list task", Stack) && withQuery("/cluster/summary/tasks", params),
  );
  const failed = data?.Items.find((task) => task.State === "failed");
  const note = failed && (
    <>
      last failure <RelativeTime time={failed.Since} />
      {may("logs service", Stack) && (
        <>
          : <Link to={getLogPage(Name, failed.ID)}>its log</Link>
        </>
      )}
    </>
  );
  return (
    <Tile
      label="Restarts"
      value={formatNumber(Restarts)}
      unit="since the last update"
      isBad={Restarts > 0}
      note={note}
    />
  );
}

/** The traffic of each revision; nothing unless several have served requests. */
function RevisionTraffic({ service, stats }: Props & { stats: ServiceStats }) {
  const { TrafficByRevision: rows = [] } = stats;
  if (rows.length < 2) return null;
  const changes = (to: number) => withQuery(path`/services/${service.Name}/revisions`, { to });
  return (
    <Card title="Traffic by revision">
      <Table
        rows={rows}
        getKey={(row) => row.Revision}
        columns={[
          {
            title: "Revision",
            cell: ({ Revision, Release }) => (
              <>
                <Link to={changes(Revision)}>Revision {Release?.Number ?? Revision}</Link>{" "}
                {Revision === service.Revision && <Badge state="current" />}
              </>
            ),
          },
          ...listTrafficColumns(rows, (row) => row.Traffic),
        ]}
      />
    </Card>
  );
}

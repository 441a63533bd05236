import type { Paged } from "~/api/http";
import type { ServiceSummary, StackStatus, StackSummary } from "~/api/types";
import { formatCount } from "~/core/format";
import { sh } from "~/core/shell";
import { path, withQuery } from "~/core/url";
import { useMay } from "~/state/context";
import { useEvents } from "~/state/events";
import { useHealth } from "~/state/health";
import { useHistory } from "~/state/history";
import { useQuery } from "~/state/query";
import { Badge } from "~/ui/Badge";
import { ObjectLink } from "~/ui/Link";
import { Card, PageHeader, Tabs } from "~/ui/layout";
import { Loaded } from "~/ui/states";
import { Table } from "~/ui/Table";
import { Problems } from "~/widgets/Findings";
import { LoadCharts } from "~/widgets/LoadCharts";
import { Logs } from "~/widgets/Logs";
import { ObjectPage } from "~/widgets/ObjectPage";
import { Requests } from "~/widgets/Requests";
import { ServiceList } from "~/widgets/ServiceList";
import { TaskList } from "~/widgets/TaskList";
import { TrafficCharts } from "~/widgets/traffic";
import { VolumesCard } from "~/widgets/volumes";
import { EnvironmentName } from "./EnvironmentName";
import { StackBadge } from "./StackBadge";
import { RollBackStack, StackRevisions } from "./StackRevisions";
import { WatchPeriod } from "./WatchPeriod";

/** The largest page of a summary. */
const MAX_SERVICES = 500;

export function StackPage({ name, tab }: { name: string; tab: string }) {
  useEvents({ stack: [name] });
  return (
    <ObjectPage kind="stacks" name={name}>
      {(stack) => <Stack stack={stack} tab={tab} />}
    </ObjectPage>
  );
}

function Stack({ stack, tab }: { stack: StackSummary; tab: string }) {
  const { Name, Revision, RunningTasks, DesiredTasks } = stack;
  const may = useMay();
  const getHealth = useHealth();
  const base = path`/stacks/${Name}`;
  const mayUndo =
    ["deploying", "paused"].includes(Revision?.State ?? "") && may("update stack", Name);
  const { data } = useQuery<Paged<ServiceSummary>>(
    may("list service", Name) &&
      withQuery("/cluster/summary/services", { stack: Name, limit: MAX_SERVICES }),
    {
      everyMs: 30_000,
      version: `${stack.Services} ${Revision?.State} ${RunningTasks > 0}`,
      ignoresEvents: true,
    },
  );
  const services = data?.Items.map((service) => service.Name) ?? [];
  const logs = (
    <Logs
      source={`${base}/logs`}
      taskCount={DesiredTasks}
      services={services}
      command={sh`skep stack logs -f ${Name}`}
    />
  );
  return (
    <>
      <PageHeader
        title={Name}
        parents={[["Stacks", "/stacks"]]}
        badge={<StackBadge stack={stack} getHealth={getHealth} />}
        subtitle={
          <>
            {`${formatCount(stack.Services, "service")} · ${RunningTasks} of ${formatCount(DesiredTasks, "task")} running`}
            {stack.Environment && (
              <>
                {" · environment "}
                <EnvironmentName of={stack.Environment} />
              </>
            )}
          </>
        }
        addresses={data?.Items.flatMap((service) => service.Addresses ?? [])}
      >
        {mayUndo && <RollBackStack stack={Name} deploy={Revision?.Number} />}
      </PageHeader>
      <Tabs
        base={base}
        current={tab}
        tabs={[
          {
            name: "",
            label: "Overview",
            content: <StackOverview stack={stack} services={services} />,
          },
          {
            name: "tasks",
            label: "Tasks",
            isHidden: !may("list task", Name),
            content: <TaskList filters={{ stack: Name }} />,
          },
          {
            name: "requests",
            label: "Requests",
            content: <Requests kind="stack" name={Name} />,
            isHidden: !data?.Items.some((service) => service.IsHttp) || !may("logs service", Name),
          },
          { name: "logs", label: "Logs", content: logs, isHidden: !may("logs stack", Name) },
          { name: "revisions", label: "Revisions", content: <StackRevisions stack={Name} /> },
        ]}
      />
    </>
  );
}

function StackOverview({ stack, services }: { stack: StackSummary; services: string[] }) {
  const { Name, Revision } = stack;
  const stats = useHistory("services", { stack: [Name] });
  return (
    <>
      <Problems of={{ stack: [Name], service: services }} />
      {Revision && !Revision.EndedAt && <DeployProgress stack={Name} revision={Revision.Number} />}
      {Revision && <WatchPeriod revision={Revision} />}
      <TrafficCharts services={stats.data?.Items} />
      <ServiceList title="Services" stack={Name} />
      <VolumesCard filters={{ stack: [Name] }} />
      <LoadCharts stats={stats} />
    </>
  );
}

function DeployProgress({ stack, revision }: { stack: string; revision: number }) {
  const status = useQuery<StackStatus>(path`/stacks/${stack}`);
  return (
    <Card title={`Deploy of revision ${revision} of the stack`}>
      <Loaded query={status}>
        {({ Services }) => (
          <Table
            rows={Services.filter((service) => service.State)}
            getKey={(service) => service.Name}
            columns={[
              { title: "Service", cell: ({ Name }) => <ObjectLink kind="service" name={Name} /> },
              { title: "State", cell: ({ State }) => State && <Badge state={State} /> },
              { title: "Progress", kind: "text", cell: ({ Message }) => Message },
            ]}
          />
        )}
      </Loaded>
    </Card>
  );
}

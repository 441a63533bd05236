import type { StackStatus, StackSummary } from "~/api/types";
import { formatCount } from "~/core/format";
import { sh } from "~/core/shell";
import { path } from "~/core/url";
import { useMay } from "~/state/context";
import { useEvents } from "~/state/events";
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
import { ServiceList } from "~/widgets/ServiceList";
import { TaskList } from "~/widgets/TaskList";
import { RollBackStack, StackRevisions } from "./StackRevisions";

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
  const base = path`/stacks/${Name}`;
  const mayUndo =
    ["deploying", "paused"].includes(Revision?.State ?? "") && may("update stack", Name);
  const services = (
    <>
      <Problems kind="stack" name={Name} />
      {Revision && !Revision.EndedAt && <DeployProgress stack={Name} revision={Revision.Number} />}
      <LoadCharts kind="services" filters={{ stack: [Name] }} />
      <ServiceList title="Services" stack={Name} />
    </>
  );
  const logs = (
    <Logs
      source={`${base}/logs`}
      taskCount={DesiredTasks}
      command={sh`skep stack logs -f ${Name}`}
    />
  );
  return (
    <>
      <PageHeader
        title={Name}
        parents={[["Stacks", "/stacks"]]}
        badge={Revision && <Badge state={Revision.State} />}
        subtitle={`${formatCount(stack.Services, "service")} · ${RunningTasks} of ${formatCount(DesiredTasks, "task")} running`}
      >
        {mayUndo && <RollBackStack stack={Name} deploy={Revision?.Number} />}
      </PageHeader>
      <Tabs
        base={base}
        current={tab}
        tabs={[
          { name: "", label: "Services", content: services },
          {
            name: "tasks",
            label: "Tasks",
            isHidden: !may("list task", Name),
            content: <TaskList filters={{ stack: Name }} />,
          },
          { name: "logs", label: "Logs", content: logs, isHidden: !may("logs stack", Name) },
          { name: "revisions", label: "Revisions", content: <StackRevisions stack={Name} /> },
        ]}
      />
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

import type { Service, ServiceSummary } from "~/api/types";
import { formatBytes, formatCores, formatCount, formatImage, formatWords } from "~/core/format";
import { sh } from "~/core/shell";
import { path } from "~/core/url";
import { RolloutView } from "~/pages/rollout/RolloutView";
import { useMay } from "~/state/context";
import { useEvents } from "~/state/events";
import { useQuery } from "~/state/query";
import { ObjectLink } from "~/ui/Link";
import { Card, Facts, Labels, PageHeader, Tabs } from "~/ui/layout";
import { Loaded } from "~/ui/states";
import { RelativeTime } from "~/ui/Time";
import { Problems } from "~/widgets/Findings";
import { LoadCharts } from "~/widgets/LoadCharts";
import { Logs } from "~/widgets/Logs";
import { ObjectPage } from "~/widgets/ObjectPage";
import { ServiceBadge } from "~/widgets/ServiceList";
import { TaskList } from "~/widgets/TaskList";
import { ServiceActions } from "./actions";
import { ServiceRevisions } from "./ServiceRevisions";
import { ServiceVolumesCard } from "./ServiceVolumes";

export function ServicePage({ name, tab }: { name: string; tab: string }) {
  useEvents({ service: [name] });
  return (
    <ObjectPage kind="services" name={name}>
      {(service) => <ServiceView service={service} tab={tab} />}
    </ObjectPage>
  );
}

function ServiceView({ service, tab }: { service: ServiceSummary; tab: string }) {
  const { ID, Name, Stack, RunningTasks, DesiredTasks } = service;
  const may = useMay();
  const base = path`/services/${Name}`;
  const tasks = (
    <>
      <Problems kind="service" name={Name} />
      <LoadCharts kind="services" filters={{ id: [ID] }} />
      {may("list task", Stack) && (
        <TaskList filters={{ service: ID }} isDown={RunningTasks === 0} />
      )}
      <ServiceVolumesCard serviceId={ID} />
      <Settings service={service} />
    </>
  );
  const logs = (
    <Logs
      source={`${base}/log-lines`}
      taskCount={DesiredTasks}
      command={sh`docker service logs -f ${Name}`}
    />
  );
  return (
    <>
      <PageHeader
        title={Name}
        parents={
          Stack && may("inspect stack", Stack)
            ? [
                ["Stacks", "/stacks"],
                [Stack, path`/stacks/${Stack}`],
              ]
            : [["Services", "/services"]]
        }
        badge={<ServiceBadge service={service} />}
        subtitle={`${formatImage(service.Image)} · ${formatCount(RunningTasks, "task")} running, ${DesiredTasks} wanted`}
      >
        {may("control service", Stack) && <ServiceActions service={service} />}
      </PageHeader>
      <Tabs
        base={base}
        current={tab}
        tabs={[
          { name: "", label: "Tasks", content: tasks },
          {
            name: "rollout",
            label: "Rollout",
            content: <RolloutView service={service} />,
            isHidden: service.Mode.endsWith("job") || !may("inspect rollout", Stack),
          },
          { name: "logs", label: "Logs", content: logs, isHidden: !may("logs service", Stack) },
          {
            name: "revisions",
            label: "Revisions",
            content: <ServiceRevisions service={service} />,
          },
        ]}
      />
    </>
  );
}

function Settings({ service }: { service: ServiceSummary }) {
  // A task's event changes no setting, so only a new version of the service is requested at once.
  const query = useQuery<Service>(path`/services/${service.ID}`, {
    version: service.UpdatedAt,
    ignoresEvents: true,
  });
  const secretKind = useMay()("inspect secret", service.Stack) ? "secret" : "";
  return (
    <Card title="Settings">
      <Loaded query={query}>
        {({ Spec, Endpoint, JobStatus }) => {
          const { ContainerSpec, Resources, Placement } = Spec.TaskTemplate;
          const ports = Endpoint.Ports?.map(
            (port) => `${port.PublishedPort ?? "any"} → ${port.TargetPort}/${port.Protocol}`,
          );
          const secrets = ContainerSpec?.Secrets?.map(({ SecretName }, index) => (
            <div key={index}>
              <ObjectLink kind={secretKind} name={SecretName} />
            </div>
          ));
          const facts = {
            Mode: formatWords(service.Mode),
            "Next run": JobStatus?.NextExecution && <RelativeTime time={JobStatus.NextExecution} />,
            Image: <code>{service.Image}</code>,
            Ports: ports?.join(", "),
            Secrets: secrets,
            Reserved: formatResources(Resources?.Reservations),
            Limit: formatResources(Resources?.Limits),
            Constraints: Placement?.Constraints?.join(", "),
          };
          return (
            <>
              <Facts facts={facts} />
              <Labels labels={Spec.Labels} />
            </>
          );
        }}
      </Loaded>
    </Card>
  );
}

function formatResources(amount?: { NanoCPUs?: number; MemoryBytes?: number } | null): string {
  const { NanoCPUs, MemoryBytes } = amount ?? {};
  const parts = [
    NanoCPUs && `${formatCores(NanoCPUs)} cores`,
    MemoryBytes && formatBytes(MemoryBytes),
  ];
  return parts.filter(Boolean).join(", ");
}

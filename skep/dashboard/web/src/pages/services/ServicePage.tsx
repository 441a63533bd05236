import type { ServiceSummary } from "~/api/types";
import { formatCount, formatImage } from "~/core/format";
import { sh } from "~/core/shell";
import { path } from "~/core/url";
import { RolloutView } from "~/pages/rollout/RolloutView";
import { useMay } from "~/state/context";
import { useEvents } from "~/state/events";
import { useHealth } from "~/state/health";
import { PageHeader, Tabs } from "~/ui/layout";
import { Logs } from "~/widgets/Logs";
import { ObjectPage } from "~/widgets/ObjectPage";
import { Requests } from "~/widgets/Requests";
import { ServiceBadge } from "~/widgets/ServiceList";
import { ServiceActions } from "./actions";
import { JobOverview } from "./JobOverview";
import { ServiceOverview } from "./ServiceOverview";
import { ServiceRevisions } from "./ServiceRevisions";

export function ServicePage({ name, tab }: { name: string; tab: string }) {
  useEvents({ service: [name] });
  return (
    <ObjectPage kind="services" name={name}>
      {(service) => <ServiceView service={service} tab={tab} />}
    </ObjectPage>
  );
}

function ServiceView({ service, tab }: { service: ServiceSummary; tab: string }) {
  const { Name, Stack, RunningTasks, DesiredTasks, Job } = service;
  const may = useMay();
  const getHealth = useHealth();
  const base = path`/services/${Name}`;
  const overview = Job ? (
    <JobOverview service={service} job={Job} />
  ) : (
    <ServiceOverview service={service} />
  );
  const summary = Job
    ? "job"
    : `${formatCount(RunningTasks, "task")} running, ${DesiredTasks} wanted`;
  const logs = (
    <Logs
      source={`${base}/log-lines`}
      taskCount={DesiredTasks}
      command={sh`skep service logs -f ${Name}`}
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
        badge={<ServiceBadge service={service} getHealth={getHealth} />}
        subtitle={`${formatImage(service.Image)} · ${summary}`}
        addresses={service.Addresses}
      >
        {may("control service", Stack) && <ServiceActions service={service} />}
      </PageHeader>
      <Tabs
        base={base}
        current={tab}
        tabs={[
          { name: "", label: "Overview", content: overview },
          {
            name: "requests",
            label: "Requests",
            content: <Requests kind="service" name={Name} />,
            isHidden: !service.IsHttp || !may("logs service", Stack),
          },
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

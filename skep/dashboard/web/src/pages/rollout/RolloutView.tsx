import type { RolloutResult, RolloutStatus, ServiceRevision, ServiceSummary } from "~/api/types";
import { capitalize, formatDuration, formatImage } from "~/core/format";
import { formatRelease, isActive } from "~/core/rollout";
import { sh } from "~/core/shell";
import { path } from "~/core/url";
import { useMay } from "~/state/context";
import { useQuery } from "~/state/query";
import { Badge } from "~/ui/Badge";
import { Link } from "~/ui/Link";
import { Card } from "~/ui/layout";
import { Empty, Loaded, Notice } from "~/ui/states";
import { Table } from "~/ui/Table";
import { RelativeTime } from "~/ui/Time";
import { RolloutActions } from "./actions";
import { Checks, Sides, TrafficCharts } from "./metrics";
import { Steps } from "./Steps";
import { TaskMessage } from "./TaskMessage";

export function RolloutView({ service }: { service: ServiceSummary }) {
  const everyMs = isActive(service.RolloutState) ? 1000 : 3000;
  const query = useQuery<RolloutStatus>(path`/services/${service.ID}/rollout`, { everyMs });
  if (query.error?.status === 404) return <NoRollout service={service} />;
  return (
    <Loaded query={query}>
      {(rollout) => (
        <>
          <Progress rollout={rollout} stack={service.Stack} />
          <TrafficCharts rollout={rollout} />
          <div class="grid two">
            <Sides rollout={rollout} />
            <Checks rollout={rollout} />
          </div>
          <History rollout={rollout} stack={service.Stack} />
        </>
      )}
    </Loaded>
  );
}

function NoRollout({ service: { Name, Stack } }: { service: ServiceSummary }) {
  const command = sh`docker service update --label-add skep.rollout.strategy=canary ${Name}`;
  return (
    <div class="card">
      <Empty
        icon="events"
        title="No rollout yet"
        command={useMay()("update service", Stack) && command}
      >
        Set a rollout strategy to shift traffic to the next version step by step.
      </Empty>
    </div>
  );
}

function Progress({ rollout, stack }: { rollout: RolloutStatus; stack: string }) {
  const { Service, State, StableRevision, NewRevision, IsHalted, NotificationError } = rollout;
  const changes = path`/services/${Service}/revisions?from=${StableRevision}&to=${NewRevision}`;
  const revision = rollout.NewRelease
    ? `revision ${formatRelease(rollout.NewRelease)}`
    : `the service's revision ${NewRevision}`;
  const message = capitalize(rollout.Message);
  const may = useMay();
  return (
    <section class="card" aria-label="Progress">
      <header>
        <div class="row">
          <h2>
            {capitalize(rollout.Strategy)} of {revision}
          </h2>
          <Badge state={IsHalted && isActive(State) ? "halted" : State} />
          <small>
            <RelativeTime time={rollout.Since} />
          </small>
          <Link to={changes}>Show changes</Link>
        </div>
        {may("control rollout", stack) && !rollout.IsStale && (
          <RolloutActions rollout={rollout} stack={stack} />
        )}
      </header>
      <div class="card-body column">
        <Steps rollout={rollout} />
        {State === "aborted" || IsHalted ? (
          <Notice tone="bad">
            <TaskMessage stack={stack} message={message} hasLines />
          </Notice>
        ) : (
          <p class="muted" role="status">
            {message}
          </p>
        )}
        {!isActive(State) && (
          <p class="muted">The shares, graphs and checks below are from the end of the rollout.</p>
        )}
        {rollout.IsOutdated && (
          <Notice tone="neutral">The service has been updated since this rollout.</Notice>
        )}
        {NotificationError && <Notice tone="warning">{capitalize(NotificationError)}</Notice>}
      </div>
    </section>
  );
}

function History({ rollout, stack }: { rollout: RolloutStatus; stack: string }) {
  const { data } = useQuery<RolloutResult[]>(path`/services/${rollout.Service}/rollouts`, {
    version: rollout.Since,
    ignoresEvents: true,
  });
  const { data: revisions = [] } = useQuery<ServiceRevision[]>(
    path`/services/${rollout.Service}/revisions`,
    { everyMs: 60_000, version: rollout.NewRevision, ignoresEvents: true },
  );
  if (!data?.length) return null;
  return (
    <Card title="Past rollouts">
      <Table
        rows={data}
        getKey={(row) => row.EndedAt}
        columns={[
          revisions.some((row) => row.Release) && {
            title: "Revision",
            kind: "text",
            cell: ({ NewRevision }) => {
              const release = revisions.find((row) => row.Number === NewRevision)?.Release;
              return release && formatRelease(release);
            },
          },
          { title: "Image", cell: (row) => <code>{formatImage(row.NewImage)}</code> },
          { title: "Result", cell: (row) => <Badge state={row.State} /> },
          { title: "Step", cell: (row) => `${row.Step}/${row.StepCount}` },
          { title: "Ended", cell: (row) => <RelativeTime time={row.EndedAt} /> },
          {
            title: "Duration",
            cell: (row) =>
              formatDuration((Date.parse(row.EndedAt) - Date.parse(row.StartedAt)) / 1000),
          },
          {
            title: "Reason",
            kind: "text",
            cell: (row) => <TaskMessage stack={stack} message={row.Reason} />,
          },
        ]}
      />
    </Card>
  );
}

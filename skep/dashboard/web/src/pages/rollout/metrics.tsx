/** A rollout's numbers: the graphs, both sides, and the checks. */

import type {
  RolloutCheck,
  RolloutSeries,
  RolloutSide,
  RolloutStatus,
  ServiceRevision,
  SideSeries,
} from "~/api/types";
import {
  capitalize,
  formatImage,
  formatMs,
  formatNumber,
  formatPercent,
  formatRate,
  formatWords,
  NONE,
} from "~/core/format";
import { formatRelease, isActive } from "~/core/rollout";
import { path } from "~/core/url";
import { useQuery } from "~/state/query";
import { Badge, getTone } from "~/ui/Badge";
import { Chart, type Line } from "~/ui/Chart";
import { Icon } from "~/ui/Icon";
import { Card } from "~/ui/layout";
import { Empty, Loaded } from "~/ui/states";

export function TrafficCharts({ rollout }: { rollout: RolloutStatus }) {
  const query = useQuery<RolloutSeries>(path`/services/${rollout.Service}/rollout/series`, {
    everyMs: 2000,
    version: rollout.Since,
    ignoresEvents: true,
  });
  return <Loaded query={query}>{(series) => <Charts series={series} />}</Loaded>;
}

function Charts({ series }: { series: RolloutSeries }) {
  const { Times, Stable, Canary } = series;
  const compare = (metric: keyof SideSeries, suffix = "", isDashed = false): Line[] => [
    { label: `Stable ${suffix}`, color: "blue", values: Stable[metric], isDashed },
    { label: `Canary ${suffix}`, color: "amber", values: Canary[metric], isDashed },
  ];
  const shares: Line[] = [
    {
      label: "Wanted",
      color: "muted",
      values: series.WantedShare,
      isDashed: true,
      isStepped: true,
    },
    { label: "Measured", color: "amber", values: series.MeasuredShare },
  ];
  return (
    <div class="grid three">
      <Chart
        title="Canary's share"
        times={Times}
        lines={shares}
        format={formatPercent}
        minTop={10}
      />
      <Chart
        title="Errors"
        times={Times}
        lines={compare("ErrorPercent")}
        format={formatPercent}
        minTop={1}
      />
      {series.Unit === "requests" ? (
        <Chart
          key="latency"
          title="Latency"
          times={Times}
          lines={[...compare("P50Ms", "p50"), ...compare("P99Ms", "p99", true)]}
          format={formatMs}
          minTop={2}
        />
      ) : (
        <Chart
          key="connections"
          title="Connections"
          times={Times}
          lines={compare("PerSecond")}
          format={formatRate}
          minTop={1}
        />
      )}
    </div>
  );
}

export function Sides({ rollout }: { rollout: RolloutStatus }) {
  const { data: revisions } = useQuery<ServiceRevision[]>(
    path`/services/${rollout.Service}/revisions`,
    { everyMs: 60_000, version: rollout.NewRevision, ignoresEvents: true },
  );
  function describe(
    name: string,
    revision: number,
    tasks: number,
    share: number,
  ): Record<string, string> {
    const spec = revisions?.find((row) => row.Number === revision)?.Spec;
    const side = rollout.Sides.find(({ Side }) => Side === name);
    const release = name === "stable" ? rollout.StableRelease : rollout.NewRelease;
    return {
      ...(release && { Revision: formatRelease(release) }),
      Image: formatImage(spec?.TaskTemplate.ContainerSpec?.Image ?? NONE),
      "Running tasks": formatNumber(tasks),
      "Wanted share": formatPercent(side?.WantedShare ?? share),
      ...(side && describeTraffic(side)),
    };
  }
  const stable = describe(
    "stable",
    rollout.StableRevision,
    rollout.StableTasks,
    100 - rollout.Share,
  );
  const canary = describe("canary", rollout.NewRevision, rollout.NewTasks, rollout.Share);
  return (
    <section class="card" aria-label="Sides">
      <table class="sides">
        <thead>
          <tr>
            <th>
              <h2>Sides</h2>
            </th>
            <th>
              <span class="side stable">Stable</span>
            </th>
            <th>
              <span class="side canary">Canary</span>
            </th>
          </tr>
        </thead>
        <tbody>
          {Object.keys(canary).map((label) => (
            <tr key={label}>
              <th scope="row">{label}</th>
              <td>{stable[label]}</td>
              <td>{canary[label]}</td>
            </tr>
          ))}
        </tbody>
      </table>
    </section>
  );
}

function describeTraffic({
  MeasuredShare,
  Requests,
  Connections,
  Errors,
  P50Ms,
  P99Ms,
}: RolloutSide) {
  const total = Requests ?? Connections;
  return {
    "Measured share": formatPercent(MeasuredShare),
    [Requests === null ? "Connections" : "Requests"]: formatNumber(total),
    Errors: total ? `${formatNumber(Errors)} (${formatPercent((100 * Errors) / total)})` : NONE,
    ...(Requests !== null && { "Latency p50": formatMs(P50Ms), "Latency p99": formatMs(P99Ms) }),
  };
}

export function Checks({ rollout }: { rollout: RolloutStatus }) {
  // After the end, a check that has not decided never will.
  const checks = rollout.Checks.map((check) =>
    check.State === "pending" && !isActive(rollout.State)
      ? { ...check, State: "undecided", Message: check.Message.replace(/ yet$/, "") }
      : check,
  );
  return (
    <Card title="Checks">
      {checks.length === 0 ? (
        <Empty icon="check" title="No results">
          With the label <code>skep.http.port</code>, the leader compares errors and latency.
        </Empty>
      ) : (
        <ul class="findings">
          {checks.map(({ Name, State, Message, Values }) => (
            <li key={Name}>
              <Icon name={getTone(State)} />
              <div>
                <div class="row">
                  <strong>{Name}</strong>
                  <Badge state={State} />
                </div>
                <p title={formatValues(Values)}>
                  {Message ? capitalize(Message) : formatValues(Values)}
                </p>
              </div>
            </li>
          ))}
        </ul>
      )}
    </Card>
  );
}

function formatValues(values: RolloutCheck["Values"]): string {
  return Object.entries(values)
    .map(([name, value]) => `${formatWords(name)}: ${formatNumber(value)}`)
    .join(", ");
}

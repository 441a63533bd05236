import { useMemo } from "preact/hooks";
import type { Paged } from "~/api/http";
import type { UsageHistory } from "~/api/types";
import { formatByteRate, formatBytes, formatCores } from "~/core/format";
import { withQuery } from "~/core/url";
import { useQuery } from "~/state/query";
import type { Stats } from "~/state/summary";
import { Chart } from "~/ui/Chart";
import { Notice } from "~/ui/states";

type Metric = Exclude<keyof UsageHistory, "Start" | "StepSeconds">;

/** The usage in the last hour, summed over the objects that match the filters. */
export function LoadCharts({ kind, filters }: { kind: keyof Stats; filters: object }) {
  const target = withQuery(`/cluster/stats/${kind}`, { filters, history: 3600, sort: "cpu" });
  const { data, error } = useQuery<Paged<Stats[typeof kind]>>(target, { ignoresEvents: true });
  const { times, sum } = useMemo(
    () => alignHistories(data?.Items.flatMap((item) => item.History ?? []) ?? []),
    [data],
  );
  if (error && !data)
    return <Notice tone="neutral">The load is not available: {error.message}</Notice>;
  const label = data && data.Total > data.Items.length ? `Busiest ${data.Items.length}` : "Used";
  return (
    <div class="grid three">
      <Chart
        title="CPU cores"
        times={times}
        format={formatCores}
        minTop={1e7}
        lines={[{ label, color: "blue", values: sum("NanoCPUs") }]}
      />
      <Chart
        title="Memory"
        times={times}
        format={formatBytes}
        minTop={2 ** 20}
        isBytes
        lines={[{ label, color: "blue", values: sum("MemoryBytes") }]}
      />
      <Chart
        title="Network"
        times={times}
        format={formatByteRate}
        minTop={2 ** 10}
        isBytes
        lines={[
          { label: "In", color: "blue", values: sum("ReceiveBytesPerSecond") },
          { label: "Out", color: "amber", values: sum("TransmitBytesPerSecond") },
        ]}
      />
    </div>
  );
}

/** Return the times since the first sample. All histories of a response have the same steps. */
function alignHistories(histories: UsageHistory[]) {
  const { Start = "", StepSeconds = 0, MemoryBytes = [] } = histories[0] ?? {};
  function sumStep(metric: Metric, step: number) {
    const values = histories.flatMap((history) => history[metric][step] ?? []);
    return values.length ? values.reduce((total, value) => total + value) : null;
  }
  const allSteps = [...MemoryBytes.keys()];
  const steps = allSteps.slice(allSteps.find((step) => sumStep("MemoryBytes", step) !== null));
  const times = steps.map((step) => Date.parse(Start) / 1000 + step * StepSeconds);
  // The last step lasts until now, so even a single step draws a line.
  const end = times
    .slice(-1)
    .map((start) => Math.min(Math.max(Date.now() / 1000, start + 1), start + StepSeconds));
  return {
    times: [...times, ...end],
    sum: (metric: Metric) => [...steps, ...steps.slice(-1)].map((step) => sumStep(metric, step)),
  };
}

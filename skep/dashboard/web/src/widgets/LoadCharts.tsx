import { useMemo } from "preact/hooks";
import type { Paged } from "~/api/http";
import { formatByteRate, formatBytes, formatCores } from "~/core/format";
import { alignHistories } from "~/core/series";
import type { Query } from "~/state/query";
import type { Stats } from "~/state/summary";
import { Chart } from "~/ui/Chart";
import { Notice } from "~/ui/states";
import { Graphs } from "./Graphs";

interface Props {
  stats: Query<Paged<Stats[keyof Stats]>>;
  hasPeriods?: boolean;
}

/** The resource usage of the objects of `useHistory`, added up. */
export function LoadCharts({ stats: { data, error }, hasPeriods }: Props) {
  const { times, sum } = useMemo(() => {
    const histories = data?.Items.flatMap((item) => item.History ?? []) ?? [];
    return alignHistories(histories, "MemoryBytes", Date.now() / 1000);
  }, [data]);
  if (error && !data)
    return <Notice tone="neutral">Statistics are not available: {error.message}</Notice>;
  const label = data && data.Total > data.Items.length ? `Busiest ${data.Items.length}` : "Used";
  return (
    <Graphs title="Resource usage" hasPeriods={hasPeriods}>
      <Chart
        title="CPU cores"
        times={times}
        format={formatCores}
        minTop={5e7}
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
    </Graphs>
  );
}

/** The requests to HTTP services: graphs, and columns for tables. */

import { useMemo } from "preact/hooks";
import type { ServiceStats, TrafficStats } from "~/api/types";
import { formatMs, formatPercent, formatRate, NONE } from "~/core/format";
import { alignHistories } from "~/core/series";
import { Chart } from "~/ui/Chart";
import type { Column } from "~/ui/Table";
import { Graphs } from "./Graphs";

/** Fewer errors than this are not highlighted. */
const NOTABLE_ERROR_PERCENT = 1;

export function getErrorPercent(traffic?: TrafficStats | null): number | null {
  return traffic?.Requests ? (100 * traffic.Errors) / traffic.Requests : null;
}

export const hasNotableErrors = (traffic?: TrafficStats | null) =>
  (getErrorPercent(traffic) ?? 0) >= NOTABLE_ERROR_PERCENT;

/** Return the columns of the rows' traffic; none if no row has an HTTP port. */
export function listTrafficColumns<Row>(
  rows: Row[] | undefined,
  getTraffic: (row: Row) => TrafficStats | null | undefined,
): Column<Row>[] {
  if (!rows?.some(getTraffic)) return [];
  const column = (title: string, render: Column<TrafficStats>["cell"]): Column<Row> => ({
    title,
    kind: "number",
    cell(row) {
      const traffic = getTraffic(row);
      return traffic && render(traffic);
    },
  });
  return [
    column("Requests", (traffic) => formatRate(traffic.RequestsPerSecond)),
    column("Errors", (traffic) => (
      <span class={hasNotableErrors(traffic) ? "is-bad" : undefined}>
        {traffic.Requests ? formatPercent(getErrorPercent(traffic)) : NONE}
      </span>
    )),
    column("p95", (traffic) => formatMs(traffic.LatencyP95Ms)),
  ];
}

/** The services' requests and errors, added up; nothing if none has an HTTP port. */
export function TrafficCharts({ services = [] }: { services?: ServiceStats[] }) {
  const histories = services.flatMap((service) => service.TrafficHistory ?? []);
  const { times, sum, max } = useMemo(
    () => alignHistories(histories, "RequestsPerSecond", Date.now() / 1000),
    [services],
  );
  if (!histories.length) return null;
  const requests = sum("RequestsPerSecond");
  const errors = sum("ErrorsPerSecond").map((rate, step) => {
    const total = requests[step];
    return rate === null || total == null ? null : total && (100 * rate) / total;
  });
  // Percentiles of different services cannot be added up.
  const prefix = histories.length > 1 ? "Slowest " : "";
  return (
    <Graphs title="Traffic">
      <Chart
        title="Request rate"
        times={times}
        format={formatRate}
        minTop={1}
        lines={[{ label: "Requests", color: "blue", values: requests }]}
      />
      <Chart
        title="Error rate"
        times={times}
        format={formatPercent}
        minTop={1}
        lines={[{ label: "Errors", color: "red", values: errors }]}
      />
      <Chart
        key={prefix}
        title="Latency"
        times={times}
        format={formatMs}
        minTop={2}
        lines={[
          { label: `${prefix}p50`, color: "blue", values: max("LatencyP50Ms") },
          { label: `${prefix}p95`, color: "amber", values: max("LatencyP95Ms") },
        ]}
      />
    </Graphs>
  );
}

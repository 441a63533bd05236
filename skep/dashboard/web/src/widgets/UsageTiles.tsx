import type { ClusterSummary } from "~/api/types";
import { formatBytes, formatCores } from "~/core/format";
import { Tile, UsageBar } from "~/ui/Meter";

interface Props {
  of: Pick<ClusterSummary, "Usage" | "Capacity" | "Reservation">;
}

/** The CPU and memory of a node or of the cluster. A reservation shows only if there is one. */
export function UsageTiles({ of: { Usage, Capacity, Reservation } }: Props) {
  return (
    <>
      <Tile
        label="CPU"
        value={formatCores(Usage?.NanoCPUs)}
        unit={`of ${formatCores(Capacity.NanoCPUs)} cores`}
        note={Reservation.NanoCPUs > 0 && `${formatCores(Reservation.NanoCPUs)} reserved`}
      >
        <UsageBar used={Usage?.NanoCPUs} capacity={Capacity.NanoCPUs} />
      </Tile>
      <Tile
        label="Memory"
        value={formatBytes(Usage?.MemoryBytes)}
        unit={`of ${formatBytes(Capacity.MemoryBytes)}`}
        note={Reservation.MemoryBytes > 0 && `${formatBytes(Reservation.MemoryBytes)} reserved`}
      >
        <UsageBar used={Usage?.MemoryBytes} capacity={Capacity.MemoryBytes} />
      </Tile>
    </>
  );
}

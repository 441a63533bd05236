import type { VolumeOperationStatus } from "~/api/types";
import { capitalize, formatBytes } from "~/core/format";
import { useMay } from "~/state/context";
import { useQuery } from "~/state/query";
import { Badge } from "~/ui/Badge";
import { Card } from "~/ui/layout";
import { Table } from "~/ui/Table";
import { RelativeTime } from "~/ui/Time";

const POLL_MS = 2000;

/** Follow the moves, backups and restores that have not ended. */
export function useActiveOperations(): VolumeOperationStatus[] {
  const target = useMay()("list claim") && "/cluster/volume-operations";
  const { data = [] } = useQuery<VolumeOperationStatus[]>(target, {
    everyMs: POLL_MS,
    ignoresEvents: true,
  });
  return data.filter(({ Phase }) => Phase !== "completed" && Phase !== "failed");
}

/** The operations in progress; nothing if there is none. */
export function OperationsCard({ operations }: { operations: VolumeOperationStatus[] }) {
  if (!operations.length) return null;
  return (
    <Card title="In progress">
      <Table
        rows={operations}
        getKey={({ ID }) => ID}
        columns={[
          { title: "Operation", cell: ({ Kind }) => capitalize(Kind) },
          { title: "Volumes", cell: ({ Volumes }) => Volumes.join(", ") },
          {
            title: "Nodes",
            cell: ({ SourceNode, TargetNode }) =>
              [...new Set([SourceNode, TargetNode])].filter(Boolean).join(" → "),
          },
          { title: "Phase", cell: ({ Phase }) => <Badge state={Phase} /> },
          { title: "Started", cell: ({ CreatedAt }) => <RelativeTime time={CreatedAt} /> },
          { title: "Progress", kind: "text", cell: formatProgress },
        ]}
      />
    </Card>
  );
}

function formatProgress({ Message, DoneBytes, TotalBytes }: VolumeOperationStatus): string {
  const total = TotalBytes ? ` of ${formatBytes(TotalBytes)}` : "";
  return DoneBytes ? `${Message} (${formatBytes(DoneBytes)}${total})` : Message;
}

import type { ServiceVolume, ServiceVolumes } from "~/api/types";
import { path } from "~/core/url";
import { useQuery } from "~/state/query";
import { Card } from "~/ui/layout";
import { Table } from "~/ui/Table";
import { Hazards } from "~/widgets/Hazards";

const PLACEMENTS: Record<string, string> = {
  home: "not chosen yet",
  "per-node": "each node has its own",
  remote: "shared storage",
  none: "none",
};

/** A service's named volumes, their homes and their hazards; nothing if it has no volume. */
export function ServiceVolumesCard({ serviceId }: { serviceId: string }) {
  const { data } = useQuery<ServiceVolumes>(path`/services/${serviceId}/volumes`, {
    ignoresEvents: true,
  });
  if (!data?.Volumes.length) return null;
  return (
    <>
      <Hazards hazards={data.Hazards} />
      <Card title="Volumes">
        <Table
          rows={data.Volumes}
          getKey={({ Name, Target }) => `${Name} ${Target}`}
          columns={[
            { title: "Volume", cell: (volume) => volume.Name },
            {
              title: "Mounted at",
              cell: ({ Target, IsReadOnly }) => `${Target}${IsReadOnly ? " (read-only)" : ""}`,
            },
            { title: "Home", cell: ({ Home, Placement }) => Home || PLACEMENTS[Placement] },
            { title: "Copies", kind: "text", cell: formatCopies },
          ]}
        />
      </Card>
    </>
  );
}

function formatCopies({ Nodes, NodeCount }: ServiceVolume): string {
  const others = NodeCount - Nodes.length;
  return Nodes.join(", ") + (others > 0 ? ` and ${others} more` : "");
}

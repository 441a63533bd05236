import type { ServiceSummary, ServiceVolume, ServiceVolumes } from "~/api/types";
import { formatBytes } from "~/core/format";
import { path } from "~/core/url";
import { useQuery } from "~/state/query";
import { Card } from "~/ui/layout";
import { Table } from "~/ui/Table";
import { Hazards } from "~/widgets/Hazards";
import { Backup, Standby, useVolumes } from "~/widgets/volumes";

const PLACEMENTS: Record<string, string> = {
  home: "not chosen yet",
  "per-node": "one on each node",
  remote: "shared storage",
  none: "none",
};

/** A service's named volumes, with homes, backups and hazards; nothing if it has none. */
export function ServiceVolumesCard({ service }: { service: ServiceSummary }) {
  const { data } = useQuery<ServiceVolumes>(path`/services/${service.ID}/volumes`, {
    ignoresEvents: true,
  });
  const listing = useVolumes(Boolean(data?.Volumes.length) && { service: [service.Name] });
  const findListed = ({ Name }: ServiceVolume) => listing?.Items.find((row) => row.Name === Name);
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
            { title: "Copies", cell: formatCopies },
            { title: "Size", kind: "number", cell: (row) => formatBytes(findListed(row)?.Size) },
            {
              title: "Standby",
              cell(row) {
                const volume = findListed(row);
                return volume && <Standby volume={volume} />;
              },
            },
            {
              title: "Last backup",
              cell(row) {
                const volume = findListed(row);
                return volume && <Backup volume={volume} />;
              },
            },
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

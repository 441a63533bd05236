import type { NodeStats, NodeSummary } from "~/api/types";
import { capitalize, formatBytes, formatNumber, NONE } from "~/core/format";
import { Badge } from "~/ui/Badge";
import { ObjectLink } from "~/ui/Link";
import { Card } from "~/ui/layout";
import { Tile, UsageBar } from "~/ui/Meter";
import { Table } from "~/ui/Table";
import { UsageTiles } from "~/widgets/UsageTiles";

/** A node's free disk space, its network paths to other nodes, and its spare capacity. */
export function NodeHealth({ node, stats }: { node: NodeSummary; stats: NodeStats }) {
  const { Disk, BrokenPaths = [], BrokenPathCount = 0, Reason } = stats;
  const isKnown = BrokenPathCount > 0 || (node.State === "ready" && Disk);
  return (
    <>
      <div class="grid tiles">
        <Tile
          label="Disk"
          value={formatBytes(Disk?.FreeBytes)}
          unit={Disk ? `free of ${formatBytes(Disk.TotalBytes)}` : ""}
          note={Disk ? "for images, volumes and logs" : Reason || "the node does not report it"}
        >
          {Disk && <UsageBar used={Disk.TotalBytes - Disk.FreeBytes} capacity={Disk.TotalBytes} />}
        </Tile>
        <Tile
          label="Network paths"
          value={isKnown ? formatNumber(BrokenPathCount) : NONE}
          unit={isKnown ? "broken" : ""}
          isBad={BrokenPathCount > 0}
          note="to and from the nodes that share its networks"
        />
        <UsageTiles of={stats} />
      </div>
      {BrokenPaths.length > 0 && (
        <Card title="Broken paths">
          <Table
            rows={BrokenPaths}
            getKey={({ From, To, Remedy }) => `${From} ${To} ${Remedy}`}
            columns={[
              {
                title: "Path",
                cell: ({ From, To }) => (
                  <>
                    <ObjectLink kind="node" name={From} /> → <ObjectLink kind="node" name={To} />
                  </>
                ),
              },
              { title: "Fault", cell: ({ Fault }) => <Badge state={Fault} tone="bad" /> },
              { title: "Remedy", kind: "text", cell: ({ Remedy }) => capitalize(Remedy) },
            ]}
          />
          {BrokenPathCount > BrokenPaths.length && (
            <footer>
              The first {BrokenPaths.length} of {formatNumber(BrokenPathCount)}
            </footer>
          )}
        </Card>
      )}
    </>
  );
}

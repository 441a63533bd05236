import type { NodeSummary, ResourceAmount } from "~/api/types";
import { formatNumber, NONE } from "~/core/format";
import { useEvents } from "~/state/events";
import { useParams } from "~/state/router";
import { useList, useUsage } from "~/state/summary";
import { Badge } from "~/ui/Badge";
import { SearchBox, Segments } from "~/ui/filters";
import { ObjectLink } from "~/ui/Link";
import { Card, PageHeader } from "~/ui/layout";
import { UsageBar } from "~/ui/Meter";
import { Empty } from "~/ui/states";
import { PagedTable } from "~/ui/Table";

const STATES: [string, string][] = [
  ["", "All"],
  ["problems", "Unavailable"],
];

export function NodesPage() {
  useEvents();
  const { state = "" } = useParams();
  const list = useList("nodes", { state });
  const getStats = useUsage("nodes", list);
  const renderUsage = (resource: keyof ResourceAmount) => (node: NodeSummary) => {
    const { Usage, Capacity } = getStats(node) ?? {};
    if (!Usage || !Capacity?.[resource]) return NONE;
    return <UsageMeter used={Usage[resource]} capacity={Capacity[resource]} />;
  };
  function renderDisk(node: NodeSummary) {
    const disk = getStats(node)?.Disk;
    if (!disk) return NONE;
    return <UsageMeter used={disk.TotalBytes - disk.FreeBytes} capacity={disk.TotalBytes} />;
  }
  const tools = (
    <>
      <Segments label="State" param="state" options={STATES} current={state} />
      <SearchBox label="Search nodes" />
    </>
  );
  return (
    <>
      <PageHeader title="Nodes" />
      <Card title="All nodes" tools={tools}>
        <PagedTable
          list={list}
          empty={<Empty icon="good" title="All nodes are available" />}
          columns={[
            {
              title: "Node",
              cell: ({ Name, ID }) => <ObjectLink kind="node" name={Name} id={ID} />,
            },
            { title: "State", cell: (node) => <NodeBadges node={node} /> },
            { title: "Role", cell: getRole },
            { title: "Tasks", kind: "number", cell: (node) => formatNumber(node.RunningTasks) },
            { title: "Disk", cell: renderDisk },
            { title: "CPU", cell: renderUsage("NanoCPUs") },
            { title: "Memory", cell: renderUsage("MemoryBytes") },
            { title: "Address", cell: (node) => <code>{node.Address}</code> },
            { title: "Version", cell: (node) => node.Version },
          ]}
        />
      </Card>
    </>
  );
}

function UsageMeter({ used, capacity }: { used: number; capacity: number }) {
  return (
    <span class="meter">
      <UsageBar used={used} capacity={capacity} />
      {Math.round((100 * used) / capacity)}%
    </span>
  );
}

export function getRole({ ManagerStatus }: NodeSummary): string {
  if (ManagerStatus === "leader") return "leader";
  return ManagerStatus ? "manager" : "worker";
}

export function NodeBadges({ node }: { node: NodeSummary }) {
  return (
    <span class="row">
      <Badge state={node.State} />
      {node.Availability !== "active" && <Badge state={node.Availability} />}
      {node.ManagerStatus === "unreachable" && <Badge state="unreachable" />}
    </span>
  );
}

/** The rows of `skep volume ls`, for the pages that show volumes. */

import type { ListedCopy, ListedVolume, VolumeListing } from "~/api/types";
import { formatBytes, NONE } from "~/core/format";
import { withQuery } from "~/core/url";
import { useMay } from "~/state/context";
import { useQuery } from "~/state/query";
import { PAGE_SIZE } from "~/state/summary";
import { Badge } from "~/ui/Badge";
import { Link, ObjectLink } from "~/ui/Link";
import { Card } from "~/ui/layout";
import { type Column, Table } from "~/ui/Table";
import { RelativeTime } from "~/ui/Time";

const MAX_NAMES = 3;
/** Each request reaches the nodes that have the volumes. */
export const VOLUMES_POLL_MS = 15_000;

export const VOLUME_COLUMNS: Column<ListedVolume>[] = [
  { title: "Volume", cell: ({ Name }) => Name },
  { title: "Size", kind: "number", cell: ({ Size }) => formatBytes(Size) },
  { title: "Services", cell: ({ Services }) => <ServiceLinks names={Services} /> },
  { title: "Home", cell: (volume) => <HomeNode volume={volume} /> },
  {
    title: "Copies",
    kind: "text",
    cell: ({ Copies }) => joinNames(Copies.map(formatCopy)),
  },
  { title: "Standby", cell: (volume) => <Standby volume={volume} /> },
  { title: "Last backup", cell: (volume) => <Backup volume={volume} /> },
  { title: "Proven", cell: (volume) => <Proof volume={volume} /> },
];

export const getVolumeKey = ({ Name, Stack, Home }: ListedVolume) => `${Name} ${Stack} ${Home}`;

/** Follow the first volumes that match the filters, if the user may list volumes. */
export function useVolumes(filters: object | false) {
  const mayList = useMay()("list volume");
  const target = mayList && filters && withQuery("/cluster/volumes", { filters, limit: PAGE_SIZE });
  return useQuery<VolumeListing>(target, { everyMs: VOLUMES_POLL_MS, ignoresEvents: true }).data;
}

/** The volumes of a stack or a node; nothing if it has none. */
export function VolumesCard({ filters }: { filters: object }) {
  const { Items = [], Total = 0 } = useVolumes(filters) ?? {};
  if (!Total) return null;
  return (
    <Card title="Volumes">
      <Table rows={Items} getKey={getVolumeKey} columns={VOLUME_COLUMNS} />
      {Total > Items.length && (
        <footer>
          The first {Items.length} of {Total}
          <Link to="/volumes">Show all</Link>
        </footer>
      )}
    </Card>
  );
}

function ServiceLinks({ names }: { names: string[] }) {
  return (
    <span class="row">
      {names.slice(0, MAX_NAMES).map((name) => (
        <ObjectLink key={name} kind="service" name={name} />
      ))}
      {names.length ? countOthers(names) : NONE}
    </span>
  );
}

function HomeNode({ volume: { Home, Nodes } }: { volume: ListedVolume }) {
  if (!Home)
    return <span class="muted">none{Nodes.length > 0 && ` (on ${joinNames(Nodes)})`}</span>;
  return (
    <span class="row">
      <ObjectLink kind="node" name={Home} />
      {!Nodes.length && <Badge state="missing" tone="bad" />}
    </span>
  );
}

export function Backup({ volume: { LastBackup, BackupProblem } }: { volume: ListedVolume }) {
  return (
    <span class="row">
      {LastBackup ? <RelativeTime time={LastBackup} /> : <span class="muted">never</span>}
      {BackupProblem && <Badge state={BackupProblem.replace(/^backup-/, "")} tone="bad" />}
    </span>
  );
}

/** The node and the age of a volume's standby copy. */
export function Standby({ volume }: { volume: ListedVolume }) {
  const { Node, Time, Problem } = volume.Standby ?? {};
  if (!Node && !Problem) return <span class="muted">{NONE}</span>;
  return (
    <span class="row">
      {Node && <ObjectLink kind="node" name={Node} />}
      {Time ? <RelativeTime time={Time} /> : <span class="muted">no copy yet</span>}
      {Problem && <Badge state={Problem.replace(/^standby-/, "")} tone="warning" />}
    </span>
  );
}

function Proof({ volume: { LastProven, IsFilesOnly } }: { volume: ListedVolume }) {
  if (!LastProven) return <span class="muted">never</span>;
  return (
    <span class="row">
      <RelativeTime time={LastProven} />
      {IsFilesOnly && <span class="muted">files only</span>}
    </span>
  );
}

function formatCopy({ Node, IsKept, Size }: ListedCopy): string {
  return `${Node} (${IsKept ? "kept" : "same name"}${Size == null ? "" : `, ${formatBytes(Size)}`})`;
}

export function joinNames(names: string[]): string {
  return names.slice(0, MAX_NAMES).join(", ") + countOthers(names) || NONE;
}

function countOthers(names: string[]): string {
  return names.length > MAX_NAMES ? ` and ${names.length - MAX_NAMES} more` : "";
}

/** The rows of `skep volume ls`, for the pages that show volumes. */

import type { ListedCopy, ListedMember, ListedVolume, VolumeListing } from "~/api/types";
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
    cell: ({ Copies }) => joinNames(groupCopies(Copies).map(formatCopies)),
  },
  { title: "Standby", cell: (volume) => <Standby volume={volume} /> },
  { title: "Last backup", cell: (volume) => <Backup volume={volume} /> },
  { title: "Proven", cell: (volume) => <Proof volume={volume} /> },
];

export const getVolumeKey = ({ Name, Stack, Home }: ListedVolume) => `${Name} ${Stack} ${Home}`;

/** Follow the first matching volumes, if the user may. `groups` joins a group's members. */
export function useVolumes(filters: object | false, groups = false) {
  const mayList = useMay()("list volume");
  const target =
    mayList && filters && withQuery("/cluster/volumes", { filters, groups, limit: PAGE_SIZE });
  return useQuery<VolumeListing>(target, { everyMs: VOLUMES_POLL_MS, ignoresEvents: true }).data;
}

/** The volumes of a stack or a node; nothing if it has none. */
export function VolumesCard({ filters }: { filters: object }) {
  const { Items = [], Total = 0 } = useVolumes(filters, true) ?? {};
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

function HomeNode({ volume: { Home, Nodes, Members } }: { volume: ListedVolume }) {
  if (Members?.length) return <MemberHomes members={Members} />;
  if (!Home)
    return <span class="muted">none{Nodes.length > 0 && ` (on ${joinNames(Nodes)})`}</span>;
  return (
    <span class="row">
      <ObjectLink kind="node" name={Home} />
      {!Nodes.length && <Badge state="missing" tone="bad" />}
    </span>
  );
}

function MemberHomes({ members }: { members: ListedMember[] }) {
  return (
    <span class="row">
      {members.map(({ Name, Home, IsMissing }) => (
        <span key={Name} class="row" title={Name}>
          {Home ? <ObjectLink kind="node" name={Home} /> : <span class="muted">none</span>}
          {IsMissing && <Badge state="missing" tone="bad" />}
        </span>
      ))}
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

/** Join the copies that one operation has kept of a replication group. */
function groupCopies(copies: ListedCopy[]): ListedCopy[][] {
  return copies
    .filter(({ PartOf }) => !PartOf)
    .map((first) => [first, ...copies.filter(({ PartOf }) => PartOf === first.Name)]);
}

function formatCopies(parts: ListedCopy[]): string {
  const nodes = [...new Set(parts.map(({ Node }) => Node))].join("+");
  const bytes = parts.reduce((sum, { Size }) => sum + (Size ?? Number.NaN), 0);
  const size = Number.isNaN(bytes) ? "" : `, ${formatBytes(bytes)}`;
  return `${nodes} (${parts[0]?.IsKept ? "kept" : "same name"}${size})`;
}

export function joinNames(names: string[]): string {
  return names.slice(0, MAX_NAMES).join(", ") + countOthers(names) || NONE;
}

function countOthers(names: string[]): string {
  return names.length > MAX_NAMES ? ` and ${names.length - MAX_NAMES} more` : "";
}

import type { ListedCopy, ListedVolume, VolumeListing } from "~/api/types";
import { formatBytes, NONE } from "~/core/format";
import { withQuery } from "~/core/url";
import { useEvents } from "~/state/events";
import { useQuery } from "~/state/query";
import { useParams } from "~/state/router";
import { PAGE_SIZE, usePageNumber } from "~/state/summary";
import { Badge } from "~/ui/Badge";
import { SearchBox } from "~/ui/filters";
import { ObjectLink } from "~/ui/Link";
import { Card, PageHeader } from "~/ui/layout";
import { Empty, Notice } from "~/ui/states";
import { PagedTable } from "~/ui/Table";
import { RelativeTime } from "~/ui/Time";
import { OperationsCard, useActiveOperations } from "./operations";

const MAX_NAMES = 3;
// Each request reaches the nodes of the page.
const POLL_MS = 15_000;

export function VolumesPage() {
  useEvents({ type: ["node"] });
  const { search } = useParams();
  const page = { offset: (usePageNumber() - 1) * PAGE_SIZE, limit: PAGE_SIZE };
  const operations = useActiveOperations();
  const list = useQuery<VolumeListing>(
    withQuery("/cluster/volumes", { filters: search ? { name: [search] } : undefined, ...page }),
    { everyMs: POLL_MS, version: operations.map(({ ID }) => ID).join() },
  );
  const failures = list.data?.Failures ?? [];
  return (
    <>
      <PageHeader title="Volumes" />
      {failures.length > 0 && (
        <Notice tone="warning">
          No sizes from {joinNames(failures.map(({ Node, Error: why }) => `${Node} (${why})`))}.
        </Notice>
      )}
      <OperationsCard operations={operations} />
      <Card title="All volumes" tools={<SearchBox label="Search volumes" />}>
        <PagedTable
          list={list}
          getKey={({ Name, Stack, Home }) => `${Name} ${Stack} ${Home}`}
          empty={<Empty icon="volumes" title="No named volumes yet" />}
          columns={[
            { title: "Volume", cell: ({ Name }) => Name },
            { title: "Size", kind: "number", cell: ({ Size }) => formatBytes(Size) },
            { title: "Services", cell: ({ Services }) => <ServiceLinks names={Services} /> },
            { title: "Home", cell: (volume) => <HomeNode volume={volume} /> },
            {
              title: "Copies",
              kind: "text",
              cell: ({ Copies }) => joinNames(Copies.map(formatCopy)),
            },
            { title: "Last backup", cell: (volume) => <Backup volume={volume} /> },
          ]}
        />
      </Card>
    </>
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

function Backup({ volume: { LastBackup, BackupProblem } }: { volume: ListedVolume }) {
  return (
    <span class="row">
      {LastBackup ? <RelativeTime time={LastBackup} /> : <span class="muted">never</span>}
      {BackupProblem && <Badge state={BackupProblem.replace(/^backup-/, "")} tone="bad" />}
    </span>
  );
}

function formatCopy({ Node, IsKept, Size }: ListedCopy): string {
  return `${Node} (${IsKept ? "kept" : "same name"}${Size == null ? "" : `, ${formatBytes(Size)}`})`;
}

function joinNames(names: string[]): string {
  return names.slice(0, MAX_NAMES).join(", ") + countOthers(names) || NONE;
}

function countOthers(names: string[]): string {
  return names.length > MAX_NAMES ? ` and ${names.length - MAX_NAMES} more` : "";
}

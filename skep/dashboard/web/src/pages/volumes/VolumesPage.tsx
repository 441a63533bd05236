import type { VolumeListing } from "~/api/types";
import { withQuery } from "~/core/url";
import { useEvents } from "~/state/events";
import { useQuery } from "~/state/query";
import { useParams } from "~/state/router";
import { PAGE_SIZE, usePageNumber } from "~/state/summary";
import { SearchBox } from "~/ui/filters";
import { Card, PageHeader } from "~/ui/layout";
import { Empty, Notice } from "~/ui/states";
import { PagedTable } from "~/ui/Table";
import { getVolumeKey, joinNames, VOLUME_COLUMNS, VOLUMES_POLL_MS } from "~/widgets/volumes";
import { OperationsCard, useActiveOperations } from "./operations";

export function VolumesPage() {
  useEvents({ type: ["node"] });
  const { search } = useParams();
  const page = { offset: (usePageNumber() - 1) * PAGE_SIZE, limit: PAGE_SIZE };
  const operations = useActiveOperations();
  const list = useQuery<VolumeListing>(
    withQuery("/cluster/volumes", {
      filters: search ? { name: [search] } : undefined,
      groups: true,
      ...page,
    }),
    { everyMs: VOLUMES_POLL_MS, version: operations.map(({ ID }) => ID).join() },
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
          getKey={getVolumeKey}
          empty={<Empty icon="volumes" title="No named volumes yet" />}
          columns={VOLUME_COLUMNS}
        />
      </Card>
    </>
  );
}

import type { RolloutResult, ServiceRevision, ServiceSummary } from "~/api/types";
import { formatImage } from "~/core/format";
import { formatRelease } from "~/core/rollout";
import { path } from "~/core/url";
import { useMay } from "~/state/context";
import { useQuery } from "~/state/query";
import { Badge } from "~/ui/Badge";
import { Link } from "~/ui/Link";
import { Card } from "~/ui/layout";
import { Loaded } from "~/ui/states";
import { Table } from "~/ui/Table";
import { RelativeTime } from "~/ui/Time";
import { RevisionChanges } from "~/widgets/RevisionChanges";
import { RollBackService } from "./actions";

const getImage = ({ Spec }: ServiceRevision) =>
  formatImage(Spec.TaskTemplate.ContainerSpec?.Image ?? "");

export function ServiceRevisions({ service }: { service: ServiceSummary }) {
  const base = path`/services/${service.Name}`;
  const query = useQuery<ServiceRevision[]>(`${base}/revisions`, {
    version: service.UpdatedAt,
    ignoresEvents: true,
  });
  const may = useMay();
  const { data: rollouts = [] } = useQuery<RolloutResult[]>(
    may("inspect rollout", service.Stack) && `${base}/rollouts`,
    { version: service.UpdatedAt, ignoresEvents: true },
  );
  const wasAborted = (row: ServiceRevision) =>
    rollouts.some(({ State, NewRevision }) => State === "aborted" && NewRevision === row.Number);
  return (
    <Loaded query={query}>
      {(revisions) => (
        <>
          <RevisionChanges base={base} numbers={revisions.map((row) => row.Number)} />
          <Card title="Revisions">
            <Table
              rows={revisions}
              getKey={(row) => row.Number}
              columns={[
                {
                  title: "Revision",
                  cell: (row) => (
                    <>
                      <Link to={`${base}/revisions?to=${row.Number}`}>Revision {row.Number}</Link>{" "}
                      {row.IsCurrent && <Badge state="current" />}
                      {wasAborted(row) && <Badge state="aborted" />}
                    </>
                  ),
                },
                revisions.some((row) => row.Release) && {
                  title: "Stack revision",
                  kind: "text",
                  cell: ({ Release }) => Release && formatRelease(Release),
                },
                {
                  title: "Image",
                  cell: (row) => <code>{getImage(row)}</code>,
                },
                { title: "Created", cell: (row) => <RelativeTime time={row.CreatedAt} /> },
                {
                  title: "Author",
                  cell: (row) =>
                    row.Author === "aborted rollout" ? "restored after an abort" : row.Author,
                },
                may("update service", service.Stack) && {
                  title: "Actions",
                  kind: "actions",
                  cell: (row) =>
                    !row.IsCurrent && (
                      <RollBackService
                        service={service}
                        revision={row.Number}
                        wasAborted={wasAborted(row)}
                      />
                    ),
                },
              ]}
            />
          </Card>
        </>
      )}
    </Loaded>
  );
}

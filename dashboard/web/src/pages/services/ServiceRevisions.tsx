import type { ServiceRevision, ServiceSummary } from "~/api/types";
import { formatImage } from "~/core/format";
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

export function ServiceRevisions({ service }: { service: ServiceSummary }) {
  const base = path`/services/${service.Name}`;
  const query = useQuery<ServiceRevision[]>(`${base}/revisions`, {
    version: service.UpdatedAt,
    ignoresEvents: true,
  });
  const may = useMay();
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
                    </>
                  ),
                },
                {
                  title: "Image",
                  cell: (row) => (
                    <code>{formatImage(row.Spec.TaskTemplate.ContainerSpec?.Image ?? "")}</code>
                  ),
                },
                { title: "Created", cell: (row) => <RelativeTime time={row.CreatedAt} /> },
                { title: "Author", cell: (row) => row.Author },
                may("update service", service.Stack) && {
                  title: "Actions",
                  kind: "actions",
                  cell: (row) =>
                    !row.IsCurrent && <RollBackService service={service} revision={row.Number} />,
                },
              ]}
            />
          </Card>
        </>
      )}
    </Loaded>
  );
}

import type { Paged } from "~/api/http";
import type { TaskSummary } from "~/api/types";
import { getLogPage, withQuery } from "~/core/url";
import { useMay } from "~/state/context";
import { useQuery } from "~/state/query";
import { Link, ObjectLink } from "~/ui/Link";
import { Card } from "~/ui/layout";
import { Table } from "~/ui/Table";
import { RelativeTime } from "~/ui/Time";

const MAX_SERVICES = 5;
const MAX_AGE_MS = 86_400_000;
const TARGET = withQuery("/cluster/summary/tasks", { state: "problems", limit: 100 });

/** The last failed task of each service, also if it has recovered and so has no finding. */
export function RecentFailures() {
  const may = useMay();
  const { data } = useQuery<Paged<TaskSummary>>(may("list task") && TARGET, {
    ignoresEvents: true,
  });
  const failed = (data?.Items ?? []).filter(
    ({ State, Since }) => State === "failed" && Date.now() - Date.parse(Since) < MAX_AGE_MS,
  );
  const rows = failed.filter(
    (task) => task === failed.find(({ Service }) => Service === task.Service),
  );
  if (!rows.length) return null;
  return (
    <Card title="Recent failures" tools={<Link to="/tasks?state=problems">Show all</Link>}>
      <Table
        rows={rows.slice(0, MAX_SERVICES)}
        getKey={(task) => task.ID}
        columns={[
          { title: "Service", cell: (task) => <ObjectLink kind="service" name={task.Service} /> },
          { title: "Failed", cell: (task) => <RelativeTime time={task.Since} /> },
          { title: "Reason", kind: "text", cell: (task) => task.Error },
          may("logs service") && {
            title: "Actions",
            kind: "actions",
            cell: ({ Service, Stack, ID }) =>
              may("logs service", Stack) && <Link to={getLogPage(Service, ID)}>Log</Link>,
          },
        ]}
      />
    </Card>
  );
}

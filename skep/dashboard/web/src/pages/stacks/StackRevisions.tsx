import { get, post } from "~/api/http";
import type { StackHistoryEntry } from "~/api/types";
import { sh } from "~/core/shell";
import { path } from "~/core/url";
import { useMay } from "~/state/context";
import { useQuery } from "~/state/query";
import { ActionButton, ActionDialog } from "~/ui/actions";
import { Badge } from "~/ui/Badge";
import { Link } from "~/ui/Link";
import { Card } from "~/ui/layout";
import { Empty, Loaded } from "~/ui/states";
import { Table } from "~/ui/Table";
import { RelativeTime } from "~/ui/Time";
import { RevisionChanges } from "~/widgets/RevisionChanges";

/** A failed deploy keeps no specs. */
const hasSpecs = ({ State }: StackHistoryEntry) =>
  ["deploying", "paused", "deployed"].includes(State);

export function StackRevisions({ stack }: { stack: string }) {
  const base = path`/stacks/${stack}`;
  const query = useQuery<StackHistoryEntry[]>(`${base}/revisions`);
  const mayRollBack = useMay()("update stack", stack) && Boolean(query.data?.[0]?.EndedAt);
  if (query.data?.length === 0) {
    return (
      <Empty icon="stacks" title="No revisions">
        Only <code>skep stack deploy</code> records them. Each service has its own revisions.
      </Empty>
    );
  }
  return (
    <Loaded query={query}>
      {(revisions) => (
        <>
          <RevisionChanges
            base={base}
            numbers={revisions.filter(hasSpecs).map((row) => row.Number)}
          />
          <Card title="Revisions">
            <Table
              rows={revisions}
              getKey={(row) => row.Number}
              columns={[
                {
                  title: "Revision",
                  cell: (row) =>
                    hasSpecs(row) ? (
                      <Link to={`${base}/revisions?to=${row.Number}`}>Revision {row.Number}</Link>
                    ) : (
                      `Revision ${row.Number}`
                    ),
                },
                { title: "State", cell: (row) => <Badge state={row.State} /> },
                { title: "Created", cell: (row) => <RelativeTime time={row.CreatedAt} /> },
                { title: "Author", cell: (row) => row.Author },
                {
                  title: "Summary",
                  kind: "text",
                  cell: (row) =>
                    [row.Summary, row.Reason, ...row.Errors].filter(Boolean).join("; "),
                },
                mayRollBack && {
                  title: "Actions",
                  kind: "actions",
                  cell: (row) =>
                    row.State === "deployed" &&
                    row !== revisions[0] && <RollBackStack stack={stack} revision={row.Number} />,
                },
              ]}
            />
          </Card>
        </>
      )}
    </Loaded>
  );
}

interface RollbackProps {
  stack: string;
  /** The revision to return to. */
  revision?: number;
  /** Otherwise, the revision whose deploy is undone. */
  deploy?: number;
}

export function RollBackStack({ stack, revision, deploy }: RollbackProps) {
  async function run() {
    if (deploy) {
      const [newest] = await get<StackHistoryEntry[]>(path`/stacks/${stack}/revisions`);
      if (newest?.Number !== deploy || newest.EndedAt) throw new Error("that deploy has ended");
    }
    return post(path`/stacks/${stack}/rollback`, { Revision: revision });
  }
  return (
    <ActionButton label={revision ? "Roll back" : "Undo the deploy"}>
      <ActionDialog
        title={
          revision ? `Roll ${stack} back to revision ${revision}?` : `Undo the deploy of ${stack}?`
        }
        command={sh`skep stack rollback ${stack}` + (revision ? ` --to ${revision}` : "")}
        confirm="Roll back"
        isDangerous
        run={run}
        done={`Rolling ${stack} back`}
      >
        <p>
          The stack's services and configs return to their earlier state, without canaries. Services
          that were added since are removed. Secrets go back if a deploy in progress has changed
          them, or if the stack has the defaults 0.3.0.
        </p>
      </ActionDialog>
    </ActionButton>
  );
}

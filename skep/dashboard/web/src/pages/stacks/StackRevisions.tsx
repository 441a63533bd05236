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
import { RollbackPlan, useRollbackPlan } from "~/widgets/RollbackPlan";

/** A failed deploy keeps no specs. */
const hasSpecs = ({ State }: StackHistoryEntry) =>
  ["deploying", "paused", "deployed"].includes(State);

const listNotes = ({ Message, Summary, Reason, Watch, Errors }: StackHistoryEntry) =>
  [...new Set([Message, Summary, Reason, Watch?.Reason, ...Errors])].filter(Boolean);

export function StackRevisions({ stack }: { stack: string }) {
  const base = path`/stacks/${stack}`;
  const query = useQuery<StackHistoryEntry[]>(`${base}/revisions`);
  const mayRollBack = useMay()("update stack", stack) && Boolean(query.data?.[0]?.EndedAt);
  if (query.data?.length === 0) {
    return (
      <Empty icon="stacks" title="No revisions">
        Only <code>skep stack deploy</code> records a stack's revisions. Each service also has its
        own.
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
                revisions.some((row) => row.Watch) && {
                  title: "Watch period",
                  cell: ({ Watch }) => Watch && <Badge state={Watch.State} />,
                },
                { title: "Created", cell: (row) => <RelativeTime time={row.CreatedAt} /> },
                { title: "Author", cell: (row) => row.Author },
                revisions.some((row) => row.Commit) && {
                  title: "Commit",
                  cell: ({ Commit }) => (
                    <code>{Commit.replace(/^([0-9a-f]{7})[0-9a-f]{33,57}\b/, "$1")}</code>
                  ),
                },
                {
                  title: "Summary",
                  kind: "text",
                  cell: (row) => listNotes(row).join("; "),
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

export function RollBackStack(props: RollbackProps) {
  return (
    <ActionButton label={props.revision ? "Roll back" : "Undo the deploy"}>
      <RollbackDialog {...props} />
    </ActionButton>
  );
}

function RollbackDialog({ stack, revision, deploy }: RollbackProps) {
  const target = path`/stacks/${stack}/rollback`;
  const { plan, isBlocked } = useRollbackPlan(`${target}/plan`, { Revision: revision });
  // The dialog shows these hazards. The managers refuse any other that has arisen since.
  const accepted = plan.data?.Hazards.map((hazard) => hazard.Name).filter(Boolean) ?? [];
  async function run() {
    if (deploy) {
      const [newest] = await get<StackHistoryEntry[]>(path`/stacks/${stack}/revisions`);
      if (newest?.Number !== deploy || newest.EndedAt) throw new Error("that deploy has ended");
    }
    return post(target, { Revision: revision, Accept: accepted });
  }
  return (
    <ActionDialog
      title={
        revision
          ? `Roll ${stack} back to its revision ${revision}?`
          : `Undo the deploy of ${stack}?`
      }
      command={[
        sh`skep stack rollback ${stack}` + (revision ? ` --to ${revision}` : ""),
        ...accepted.map((name) => sh`--accept ${name}`),
      ].join(" ")}
      confirm={accepted.length ? "Accept the hazards and roll back" : "Roll back"}
      isDangerous
      isWide
      isBlocked={isBlocked}
      run={run}
      done={`Rolling ${stack} back`}
    >
      <p>The stack returns to its earlier state, without canaries.</p>
      <RollbackPlan plan={plan} />
    </ActionDialog>
  );
}

import type { DrainMove, DrainPlan } from "~/api/types";
import { formatCount, formatImage } from "~/core/format";
import { path, withQuery } from "~/core/url";
import { type Query, useQuery } from "~/state/query";
import { Loaded } from "~/ui/states";
import { Table } from "~/ui/Table";
import { Hazards } from "~/widgets/Hazards";

const MAX_MOVES = 10;
const ACTIONS: Record<string, string> = {
  "start-first": "a new task starts first",
  "stop-first": "stops first",
  wait: "waits for its data",
  "no-node": "finds no node",
  finish: "may finish",
  stop: "stops",
};

export function useDrainPlan(nodeId: string, deadlineNs: number): Query<DrainPlan> {
  // A plan reads all tasks of the cluster, so no event repeats it.
  const target = withQuery(path`/nodes/${nodeId}/drain/plan`, { deadline: deadlineNs });
  return useQuery<DrainPlan>(target, { everyMs: 30_000, ignoresEvents: true });
}

/** The hazards and moves of a drain, as `skep node drain --dry-run` prints them. */
export function DrainPlanView({ query }: { query: Query<DrainPlan> }) {
  return (
    <Loaded query={query}>
      {(plan) => (
        <>
          <Hazards hazards={plan.Hazards} />
          {plan.Moves.length ? <Moves moves={plan.Moves} /> : <p>No task has to move.</p>}
          {plan.Copies.length > 0 && (
            <p>
              These images are in no registry, so they are first copied to another node:{" "}
              {plan.Copies.map(({ Image }) => formatImage(Image)).join(", ")}.
            </p>
          )}
        </>
      )}
    </Loaded>
  );
}

function Moves({ moves }: { moves: DrainMove[] }) {
  const describe = ({ Action, IsForced }: DrainMove) =>
    `${ACTIONS[Action] ?? Action}${IsForced ? ", at the deadline" : ""}`;
  return (
    <>
      <Table
        rows={moves.slice(0, MAX_MOVES)}
        getKey={(move) => move.ID}
        columns={[
          { title: "Task", cell: (move) => move.Name },
          { title: "How", cell: describe },
          { title: "To", cell: (move) => move.To },
          { title: "Step", kind: "number", cell: (move) => move.Step },
        ]}
      />
      {moves.length > MAX_MOVES && (
        <small>And {formatCount(moves.length - MAX_MOVES, "more task")}.</small>
      )}
    </>
  );
}

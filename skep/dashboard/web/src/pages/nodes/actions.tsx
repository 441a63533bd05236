import { useState } from "preact/hooks";
import { post } from "~/api/http";
import type { Node, NodeSummary } from "~/api/types";
import { updateSpec } from "~/api/update";
import { sh } from "~/core/shell";
import { path } from "~/core/url";
import { ActionButton, ActionDialog } from "~/ui/actions";
import { DrainPlanView, useDrainPlan } from "./DrainPlan";

export function NodeActions({ node }: { node: NodeSummary }) {
  return (
    <>
      {node.Availability !== "active" && (
        <ActionButton label="Activate">
          <ActivateDialog node={node} />
        </ActionButton>
      )}
      {node.Availability !== "drain" && (
        <ActionButton label="Drain" class="danger">
          <DrainDialog node={node} />
        </ActionButton>
      )}
    </>
  );
}

function ActivateDialog({ node: { ID, Name } }: { node: NodeSummary }) {
  const activate = () =>
    updateSpec<Node>(path`/nodes/${ID}`, (spec) => {
      spec.Availability = "active";
    });
  return (
    <ActionDialog
      title={`Activate ${Name}?`}
      command={sh`skep node activate ${Name}`}
      confirm="Activate"
      run={activate}
      done={`Activated ${Name}`}
    >
      <p>The node gets new tasks again. This cancels a drain in progress.</p>
    </ActionDialog>
  );
}

function DrainDialog({ node: { ID, Name } }: { node: NodeSummary }) {
  const [minutes, setMinutes] = useState("5");
  const deadlineNs = Math.round(Number(minutes) * 60e9);
  const plan = useDrainPlan(ID, deadlineNs);
  return (
    <ActionDialog
      title={`Drain ${Name}?`}
      command={sh`skep node drain ${Name} --deadline ${minutes}m`}
      confirm="Drain"
      isDangerous
      isWide
      isBlocked={!plan.data && !plan.error}
      run={() => post(path`/nodes/${ID}/drain`, { Deadline: deadlineNs })}
      done={`Draining ${Name}`}
    >
      <p>
        The node gets no new tasks, and its tasks move as shown below. Tasks that remain at the
        deadline are stopped.
      </p>
      <label class="field">
        Deadline in minutes
        <input
          type="number"
          min="0"
          required
          value={minutes}
          onInput={(event) => setMinutes(event.currentTarget.value)}
        />
      </label>
      <DrainPlanView query={plan} />
    </ActionDialog>
  );
}

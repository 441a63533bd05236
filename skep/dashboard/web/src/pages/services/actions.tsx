import { useState } from "preact/hooks";
import { post } from "~/api/http";
import type { JobRunResponse, Service, ServiceSummary } from "~/api/types";
import { updateSpec } from "~/api/update";
import { formatCount } from "~/core/format";
import { isActive } from "~/core/rollout";
import { sh } from "~/core/shell";
import { path } from "~/core/url";
import { ActionButton, ActionDialog } from "~/ui/actions";
import { Notice } from "~/ui/states";
import { RollbackPlan, useRollbackPlan } from "~/widgets/RollbackPlan";

interface Props {
  service: ServiceSummary;
}

export function ServiceActions({ service }: Props) {
  if (service.Job)
    return (
      <ActionButton label="Run now">
        <RunDialog service={service} />
      </ActionButton>
    );
  return (
    <>
      {service.Mode === "replicated" && (
        <ActionButton label="Scale">
          <ScaleDialog service={service} />
        </ActionButton>
      )}
      <ActionButton label="Restart">
        <RestartDialog service={service} />
      </ActionButton>
    </>
  );
}

function ScaleDialog({ service: { ID, Name, DesiredTasks } }: Props) {
  const [text, setText] = useState(String(DesiredTasks));
  const replicas = Number(text);
  const scale = () =>
    updateSpec<Service>(path`/services/${ID}`, (spec) => {
      spec.Mode.Replicated = { Replicas: replicas };
    });
  return (
    <ActionDialog
      title={`Scale ${Name}`}
      command={sh`docker service scale ${Name}=${text}`}
      confirm="Scale"
      isDangerous={replicas === 0}
      run={scale}
      done={`Scaling ${Name} to ${formatCount(replicas, "task")}`}
    >
      <label class="field">
        Replicas
        <input
          type="number"
          min="0"
          required
          value={text}
          onInput={(event) => setText(event.currentTarget.value)}
        />
      </label>
      {text && replicas === 0 && (
        <Notice tone="warning">This stops all tasks of the service.</Notice>
      )}
    </ActionDialog>
  );
}

function RunDialog({ service: { ID, Name } }: Props) {
  async function run() {
    const { MustWait } = await post<JobRunResponse>(path`/services/${ID}/job-run`);
    if (MustWait) throw new Error(`the job ${Name} is still running: try again when it has ended`);
    return {};
  }
  return (
    <ActionDialog
      title={`Run ${Name} now?`}
      command={sh`skep run ${Name}`}
      confirm="Run"
      run={run}
      done={`Started a run of ${Name}`}
    >
      <p>The job runs once. Scheduled runs keep their times.</p>
    </ActionDialog>
  );
}

function RestartDialog({ service }: Props) {
  const isJob = service.Mode.endsWith("job"); // a manager of release 0.3.0 has no `Job`
  const restart = () =>
    updateSpec<Service>(path`/services/${service.ID}`, ({ TaskTemplate }) => {
      TaskTemplate.ForceUpdate += 1;
    });
  return (
    <ActionDialog
      title={`Restart ${service.Name}?`}
      command={sh`docker service update --force ${service.Name}`}
      confirm="Restart"
      isDangerous
      run={restart}
      done={isJob ? `Requested a run of ${service.Name}` : `Restarting ${service.Name}`}
    >
      <p>
        {isJob
          ? "The job runs now. Scheduled runs keep their times."
          : "All tasks are replaced. With a rollout strategy, this starts a rollout, which waits at its gates."}
      </p>
      <RolloutWarning service={service} />
    </ActionDialog>
  );
}

interface RollbackProps extends Props {
  revision: number;
  wasAborted: boolean;
}

export function RollBackService(props: RollbackProps) {
  return (
    <ActionButton label="Roll back">
      <RollbackDialog {...props} />
    </ActionButton>
  );
}

function RollbackDialog({ service, revision, wasAborted }: RollbackProps) {
  const target = path`/services/${service.ID}/revisions/${revision}`;
  const { plan, isBlocked } = useRollbackPlan(`${target}/plan`);
  return (
    <ActionDialog
      title={`Roll ${service.Name} back to its revision ${revision}?`}
      command={sh`skep service rollback ${service.Name} --to ${revision}`}
      confirm="Roll back"
      isDangerous
      isWide
      isBlocked={isBlocked}
      run={() => post(target)}
      done={`Rolling ${service.Name} back`}
    >
      <p>
        All tasks get that revision's spec, without a canary. The number of replicas and the labels
        do not change.
      </p>
      {wasAborted && <Notice tone="warning">The rollout of this revision was aborted.</Notice>}
      <RolloutWarning service={service} />
      <RollbackPlan plan={plan} />
    </ActionDialog>
  );
}

function RolloutWarning({ service }: Props) {
  if (!isActive(service.RolloutState)) return null;
  return <Notice tone="warning">This replaces the rollout in progress.</Notice>;
}

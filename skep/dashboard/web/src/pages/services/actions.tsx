import { useState } from "preact/hooks";
import { post } from "~/api/http";
import type { Service, ServiceSummary } from "~/api/types";
import { updateSpec } from "~/api/update";
import { formatCount } from "~/core/format";
import { isActive } from "~/core/rollout";
import { sh } from "~/core/shell";
import { path } from "~/core/url";
import { ActionButton, ActionDialog } from "~/ui/actions";
import { Notice } from "~/ui/states";

interface Props {
  service: ServiceSummary;
}

export function ServiceActions({ service }: Props) {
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

function RestartDialog({ service }: Props) {
  const isJob = service.Mode.endsWith("job");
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
          ? "The job runs now. A schedule keeps its times."
          : "All tasks are replaced. With a rollout strategy, this starts a rollout, which waits at its gates."}
      </p>
      <RolloutWarning service={service} />
    </ActionDialog>
  );
}

interface RollbackProps extends Props {
  revision: number;
  image: string;
  wasAborted: boolean;
}

export function RollBackService({ service, revision, image, wasAborted }: RollbackProps) {
  return (
    <ActionButton label="Roll back">
      <ActionDialog
        title={`Roll ${service.Name} back to revision ${revision}?`}
        command={sh`skep service rollback ${service.Name} --to ${revision}`}
        confirm="Roll back"
        isDangerous
        run={() => post(path`/services/${service.ID}/revisions/${revision}`)}
        done={`Rolling ${service.Name} back`}
      >
        <p>
          All tasks get that revision's spec, with <code>{image}</code>, without a canary. The
          number of replicas and the labels stay.
        </p>
        {wasAborted && <Notice tone="warning">The rollout of this revision was aborted.</Notice>}
        <RolloutWarning service={service} />
      </ActionDialog>
    </ActionButton>
  );
}

function RolloutWarning({ service }: Props) {
  if (!isActive(service.RolloutState)) return null;
  return <Notice tone="warning">This replaces the rollout in progress.</Notice>;
}

import { get, post } from "~/api/http";
import type { RolloutStatus } from "~/api/types";
import { hasFailed, listVerbs, type RolloutVerb } from "~/core/rollout";
import { sh } from "~/core/shell";
import { path, withQuery } from "~/core/url";
import { useMay } from "~/state/context";
import { ActionButton, ActionDialog } from "~/ui/actions";
import { Notice } from "~/ui/states";

interface VerbText {
  label: string;
  done: string;
  effect: string;
  style?: "primary" | "danger";
}

function describeVerbs(rollout: RolloutStatus): Record<RolloutVerb, VerbText> {
  const { Steps, Step, Share, StableRelease, NewRelease } = rollout;
  const suffix = StableRelease || NewRelease ? " of the service" : "";
  const StableRevision = StableRelease?.Number ?? `${rollout.StableRevision}${suffix}`;
  const NewRevision = NewRelease?.Number ?? `${rollout.NewRevision}${suffix}`;
  const next = Steps[Step]?.Share;
  return {
    promote: {
      label: `Promote to ${next}%`,
      done: "Promoted",
      style: "primary",
      effect: `Revision ${NewRevision} goes from ${Share}% to ${next}% of the traffic.`,
    },
    "promote-full": {
      label: "Skip to 100%",
      done: "Promoted",
      effect: `Revision ${NewRevision} skips the remaining steps and gets all traffic.`,
    },
    complete: {
      label: "Complete",
      done: "Completed",
      style: "primary",
      effect: `The checks end, and any remaining tasks of revision ${StableRevision} stop.`,
    },
    pause: {
      label: "Pause",
      done: "Paused",
      effect: `The rollout stays at ${Share}%. A failed check still stops it.`,
    },
    resume: {
      label: "Resume",
      done: "Resumed",
      effect: `Step ${Step} starts again, with ${Steps[Step - 1]?.Share}% of the traffic on revision ${NewRevision}.`,
    },
    abort: {
      label: "Abort",
      done: "Aborted",
      style: "danger",
      effect: `All traffic returns to revision ${StableRevision}, and the new tasks stop.`,
    },
    retry: {
      label: "Retry",
      done: "Restarted",
      effect: `Revision ${NewRevision} is rolled out again, from the first step.`,
    },
  };
}

export function RolloutActions({ rollout, stack }: { rollout: RolloutStatus; stack: string }) {
  const mayRetry = useMay()("update service", stack);
  const texts = describeVerbs(rollout);
  return (
    <div class="row">
      {listVerbs(rollout)
        .filter((verb) => verb !== "retry" || mayRetry)
        .map((verb) => (
          <ActionButton key={verb} label={texts[verb].label} class={texts[verb].style}>
            <VerbDialog rollout={rollout} verb={verb} text={texts[verb]} />
          </ActionButton>
        ))}
    </div>
  );
}

function VerbDialog({
  rollout,
  verb,
  text,
}: {
  rollout: RolloutStatus;
  verb: RolloutVerb;
  text: VerbText;
}) {
  const { Service, NewRevision, Step, StateID } = rollout;
  // If two people promote at once, only one succeeds. An abort must work at any step.
  const guards = {
    ...(verb !== "retry" && { revision: NewRevision }),
    ...(verb === "promote" && { step: Step }),
  };
  const flags = Object.entries(guards).map(([name, value]) => ` --${name} ${value}`);
  const advances = verb !== "abort" && verb !== "pause";
  const overridesFailure = advances && hasFailed(rollout);
  const target = path`/services/${Service}/rollout`;

  async function run() {
    // A failure changes neither the revision nor the step, so the guards would not notice it.
    if (advances && verb !== "retry" && StateID)
      return post(withQuery(`${target}/${verb}`, { ...guards, state: StateID }));
    // A cluster with a manager before 0.4.0 has no such condition.
    if (advances && !rollout.IsHalted) {
      const current = await get<RolloutStatus>(target);
      if (current.IsHalted || (hasFailed(current) && !overridesFailure))
        throw new Error(`the rollout has failed since you opened this dialog: ${current.Message}`);
    }
    return post(withQuery(`${target}/${verb}`, guards));
  }

  return (
    <ActionDialog
      title={`${Service}: ${text.label.toLowerCase()}?`}
      command={sh`skep rollout ${verb} ${Service}` + flags.join("")}
      confirm={text.label}
      isDangerous={verb === "abort" || verb === "promote-full" || overridesFailure}
      run={run}
      done={`${text.done} the rollout of ${Service}`}
    >
      <p>{text.effect}</p>
      {overridesFailure && <Notice tone="warning">This version has not passed its checks.</Notice>}
    </ActionDialog>
  );
}

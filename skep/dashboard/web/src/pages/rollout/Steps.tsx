import type { RolloutStatus, RolloutStep } from "~/api/types";
import { formatDuration } from "~/core/format";
import { isAtGate } from "~/core/rollout";
import { useStore } from "~/state/store";
import { nowMs } from "~/state/tab";
import type { Tone } from "~/ui/Badge";
import { Icon } from "~/ui/Icon";
import { Bar } from "~/ui/Meter";

interface StepView {
  tone: Tone;
  fraction: number;
  note: string;
}

export function Steps({ rollout }: { rollout: RolloutStatus }) {
  const elapsedS = Math.max(useStore(nowMs) - Date.parse(rollout.Since), 0) / 1000;
  return (
    <ol class="steps" aria-label="Steps">
      {rollout.Steps.map((step, index) => {
        const { tone, fraction, note } = describeStep(rollout, step, index + 1, elapsedS);
        return (
          <li
            key={index}
            class={tone}
            aria-current={index + 1 === rollout.Step ? "step" : undefined}
          >
            <div class="row">
              <b>{step.Share}%</b>
              {tone !== "neutral" && <Icon name={tone === "warning" ? "pause" : tone} />}
            </div>
            <Bar fraction={fraction} tone={tone} />
            <small>{note}</small>
          </li>
        );
      })}
    </ol>
  );
}

function describeStep(
  rollout: RolloutStatus,
  step: RolloutStep,
  number: number,
  elapsedS: number,
): StepView {
  const { State, Step } = rollout;
  if (number < Step || State === "completed") return { tone: "good", fraction: 1, note: "Done" };
  if (number > Step) return { tone: "neutral", fraction: 0, note: describePlan(step) };
  if (State === "aborted") return { tone: "bad", fraction: 1, note: "Aborted" };
  if (rollout.IsHalted) return { tone: "bad", fraction: 1, note: "Halted" };
  if (State === "paused") {
    return {
      tone: "warning",
      fraction: 1,
      note: isAtGate(rollout) ? "Waits to be promoted" : "Paused",
    };
  }
  if (State === "starting") return { tone: "busy", fraction: 0, note: "Starting tasks" };
  if (State === "baking")
    return {
      tone: "busy",
      fraction: 1,
      note: rollout.StableTasks ? "Old tasks on standby" : "Checks continue",
    };
  const holdS = (step.Hold ?? 0) / 1e9;
  const note = elapsedS < holdS ? `${formatDuration(holdS - elapsedS)} left` : "Waits for checks";
  return { tone: "busy", fraction: elapsedS / holdS, note };
}

function describePlan({ Share, Hold }: RolloutStep): string {
  if (Share === 100) return "All traffic";
  return Hold === null ? "Until promoted" : `For ${formatDuration(Hold / 1e9)}`;
}

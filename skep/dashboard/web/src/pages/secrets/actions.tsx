import { useState } from "preact/hooks";
import { post } from "~/api/http";
import type { PlannedUpdate, RotationPlan, SecretSummary } from "~/api/types";
import { capitalize, formatBytes, formatCount } from "~/core/format";
import { sh } from "~/core/shell";
import { path } from "~/core/url";
import { ActionButton, ActionDialog } from "~/ui/actions";
import { Notice } from "~/ui/states";

const MAX_SECRET_BYTES = 500 * 1024;

/** Ask for the value, show the effects that a dry run reports, then rotate. */
export function RotateDialog({ secret: { Name, Source } }: { secret: SecretSummary }) {
  const [text, setText] = useState("");
  const [file, setFile] = useState<File>();
  const [review, setReview] = useState<{ body: object; plan: RotationPlan }>();
  const command = Source
    ? sh`skep secret rotate ${Name}`
    : sh`skep secret rotate ${Name} ${file?.name ?? "-"}`;

  async function planRotation() {
    const body = Source ? {} : { Data: await encodeValue(file ?? new Blob([text])) };
    const plan = await post<RotationPlan>(path`/secrets/${Name}/plan`, body);
    if (plan.Unchanged && !plan.Updates.length)
      throw new Error("the secret already has this value");
    setReview({ body, plan });
    return plan;
  }

  if (review) {
    const { Updates, Warnings, Version } = review.plan;
    return (
      <ActionDialog
        title={`Rotate ${Name} to version ${Version}?`}
        command={command}
        confirm="Rotate"
        isDangerous
        run={() => post(path`/secrets/${Name}/rotate`, review.body)}
        done={`Rotated ${Name}`}
      >
        {Updates.length === 0 && <p>No service uses this secret.</p>}
        {Updates.map((update, index) => (
          <p key={index}>
            <strong>{update.Service}</strong>: {describeUpdate(update)}.
          </p>
        ))}
        {Warnings.map((warning) => (
          <Notice key={warning} tone="warning">
            {capitalize(warning)}
          </Notice>
        ))}
      </ActionDialog>
    );
  }
  return (
    <ActionDialog title={`Rotate ${Name}`} command={command} confirm="Review" run={planRotation}>
      {Source ? (
        <p>The new value is {Source === "generated" ? "generated" : "fetched from its source"}.</p>
      ) : (
        <>
          <label class="field">
            New value
            {/* A password field would drop the line breaks of a pasted key. */}
            <textarea
              class="masked"
              rows={3}
              required
              disabled={Boolean(file)}
              spellcheck={false}
              autocomplete="off"
              autocapitalize="off"
              onInput={(event) => setText(event.currentTarget.value)}
            />
          </label>
          <label class="field">
            Or upload a file
            <input type="file" onChange={(event) => setFile(event.currentTarget.files?.[0])} />
          </label>
        </>
      )}
    </ActionDialog>
  );
}

async function encodeValue(value: Blob): Promise<string> {
  if (value.size === 0 || value.size > MAX_SECRET_BYTES) {
    throw new Error(
      `the value has ${formatBytes(value.size)}, but a secret needs 1 B to ${formatBytes(MAX_SECRET_BYTES)}`,
    );
  }
  const bytes = new Uint8Array(await value.arrayBuffer());
  return btoa(Array.from(bytes, (byte) => String.fromCharCode(byte)).join(""));
}

function describeUpdate({ Action, Tasks, Strategy }: PlannedUpdate): string {
  const tasks = formatCount(Tasks, "task");
  return {
    restart: `replaces ${tasks}${Strategy && `, in a ${Strategy} rollout`}`,
    signal: `changes the file in ${tasks}, and sends a signal`,
    switch: `changes the file in ${tasks}, without a restart`,
    "next run": "uses it in its next run",
    reread: "reads it again, without a restart",
  }[Action];
}

export function RollBackSecret({ name, version }: { name: string; version: number }) {
  return (
    <ActionButton label="Roll back">
      <ActionDialog
        title={`Roll ${name} back to version ${version}?`}
        command={sh`skep secret rollback ${name} --to ${version}`}
        confirm="Roll back"
        isDangerous
        run={() => post(path`/secrets/${name}/rollback`, { To: version })}
        done={`Rolled ${name} back`}
      >
        <p>That value is saved as a new version, and the services switch to it.</p>
      </ActionDialog>
    </ActionButton>
  );
}

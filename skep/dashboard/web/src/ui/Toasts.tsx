import { capitalize } from "~/core/format";
import { Store, useStore } from "~/state/store";
import type { Tone } from "./Badge";
import { Icon } from "./Icon";

const SUCCESS_MS = 5000;

interface Toast {
  tone: Tone;
  text: string;
}

const toasts = new Store<Toast[]>([]);
const dismiss = (toast: Toast) => toasts.set(toasts.value.filter((other) => other !== toast));

/** Report an action's result. Warnings and errors stay until the user dismisses them. */
export function showToast(tone: Tone, text: string): void {
  const toast = { tone, text };
  toasts.set([...toasts.value.filter((other) => other.text !== text), toast]);
  if (tone === "good") setTimeout(() => dismiss(toast), SUCCESS_MS);
}

export function Toasts() {
  return (
    <div class="toasts" role="status">
      {useStore(toasts).map((toast) => (
        <div key={toast.text} class={`notice ${toast.tone}`}>
          <Icon name={toast.tone} />
          <div>{capitalize(toast.text)}</div>
          <button type="button" class="plain" aria-label="Dismiss" onClick={() => dismiss(toast)}>
            <Icon name="close" />
          </button>
        </div>
      ))}
    </div>
  );
}

/** Every change goes through a dialog, which explains it and shows the equivalent command. */

import type { ComponentChildren, VNode } from "preact";
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import type { Hazard } from "~/api/types";
import { capitalize } from "~/core/format";
import { refreshAll } from "~/state/query";
import { Store, useStore } from "~/state/store";
import { Command } from "./Command";
import { Notice } from "./states";
import { showToast } from "./Toasts";

/** The dialog keeps the props that it was opened with, so it acts on the state that the user saw. */
const openDialog = new Store<VNode | null>(null);

export function DialogOutlet() {
  useLayoutEffect(() => () => openDialog.set(null), []);
  return useStore(openDialog);
}

export function ActionButton(props: { label: string; class?: string; children: VNode }) {
  return (
    <button type="button" class={props.class} onClick={() => openDialog.set(props.children)}>
      {props.label}
    </button>
  );
}

interface DialogProps {
  title: string;
  command: string;
  confirm: string;
  isDangerous?: boolean;
  /** Its plan is still loading, or shows that the action would be refused. */
  isBlocked?: boolean;
  isWide?: boolean;
  run: () => Promise<{ Warnings?: string[] | null; Hazards?: Hazard[] }>;
  /** The message after a success. Without one, the dialog stays open for its next step. */
  done?: string;
  children: ComponentChildren;
}

export function ActionDialog(props: DialogProps) {
  const dialog = useRef<HTMLDialogElement>(null);
  const cancel = useRef<HTMLButtonElement>(null);
  const [isBusy, setBusy] = useState(false);
  const [problem, setProblem] = useState("");

  useLayoutEffect(() => {
    dialog.current?.showModal();
    (dialog.current?.querySelector<HTMLElement>("input, textarea") ?? cancel.current)?.focus();
  }, [props.title]); // also at the next step, so that a second Enter confirms nothing

  function close() {
    if (!dialog.current) return;
    dialog.current.close(); // returns the focus to the button
    openDialog.set(null);
  }

  async function submit(event: Event) {
    event.preventDefault();
    if (isBusy) return;
    setBusy(true);
    setProblem("");
    try {
      const { Warnings, Hazards } = await props.run();
      if (!props.done) return;
      showToast("good", props.done);
      for (const hazard of Hazards ?? [])
        showToast("warning", `${hazard.Object}: ${hazard.Message}`);
      for (const warning of Warnings ?? []) showToast("warning", warning);
      close();
    } catch (error) {
      const { message } = error as Error;
      if (dialog.current) setProblem(message);
      else showToast("bad", message); // the user has closed the dialog meanwhile
    } finally {
      setBusy(false);
      refreshAll();
    }
  }

  return (
    <dialog
      ref={dialog}
      class={props.isWide ? "wide" : undefined}
      aria-labelledby="dialog-title"
      onClose={close}
    >
      <form class="column" onSubmit={submit}>
        <h2 id="dialog-title">{props.title}</h2>
        {props.children}
        <div class="field">
          <small>Equivalent command</small>
          <Command text={props.command} />
        </div>
        {problem && <Notice tone="bad">{capitalize(problem)}</Notice>}
        <div class="row end">
          <button ref={cancel} type="button" onClick={close}>
            {isBusy ? "Close" : "Cancel"}
          </button>
          <button
            type="submit"
            class={props.isDangerous ? "primary danger" : "primary"}
            aria-disabled={isBusy}
            disabled={props.isBlocked}
          >
            {props.confirm}
          </button>
        </div>
      </form>
    </dialog>
  );
}

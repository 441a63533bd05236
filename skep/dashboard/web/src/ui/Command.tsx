import { useState } from "preact/hooks";
import { Icon } from "./Icon";

/** A shell command, with a button that copies it. */
export function Command({ text }: { text: string }) {
  const [copied, setCopied] = useState("");
  const copy = () => navigator.clipboard.writeText(text).then(() => setCopied(text));
  const label = copied === text ? "Copied" : "Copy the command";
  return (
    <div class="command">
      <code>{text}</code>
      <button
        type="button"
        class="plain"
        aria-label={label}
        title={label}
        onClick={copy}
        onBlur={() => setCopied("")}
      >
        <Icon name={copied === text ? "check" : "copy"} />
      </button>
    </div>
  );
}

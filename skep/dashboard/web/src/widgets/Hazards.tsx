import type { Hazard } from "~/api/types";
import { capitalize } from "~/core/format";
import { Notice } from "~/ui/states";

/** The hazards of a plan or of a service, each with its remedy. */
export function Hazards({ hazards }: { hazards: Hazard[] }) {
  return (
    <>
      {hazards.map((hazard) => (
        <Notice key={`${hazard.Object} ${hazard.Message}`} tone={hazard.Name ? "bad" : "warning"}>
          <p>
            <strong>{capitalize(hazard.Object)}:</strong> {hazard.Message}
          </p>
          <p>Remedy: {formatCommands(hazard.Remedy)}</p>
        </Notice>
      ))}
    </>
  );
}

/** Managers write commands between backticks. */
function formatCommands(text: string) {
  return text.split("`").map((part, index) => (index % 2 ? <code key={index}>{part}</code> : part));
}

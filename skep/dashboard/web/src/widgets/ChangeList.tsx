import type { FieldChange, StackChange, TaskForecast } from "~/api/types";
import { formatCount, shortenDigests } from "~/core/format";
import { Badge } from "~/ui/Badge";

/** It repeats the change of the image. */
const IMAGE_LABEL = "Labels.com.docker.stack.image";

/** The changes of a plan, or between two revisions. */
export function ChangeList({ changes }: { changes: StackChange[] }) {
  return (
    <>
      {changes.map(({ Kind, Name, Action, Fields, Tasks }) => (
        <div key={`${Kind} ${Name}`} class="diff">
          <p class="row">
            <strong>{Name}</strong>
            {Kind !== "service" && <small>{Kind}</small>}
            <Badge state={Action.endsWith("e") ? `${Action}d` : Action} />
            {Tasks && <small>{describeForecast(Tasks)}</small>}
          </p>
          {Fields.filter(({ Path }) => Path !== IMAGE_LABEL || Fields.length === 1).map((field) => (
            <Field key={field.Path} change={field} />
          ))}
        </div>
      ))}
    </>
  );
}

function describeForecast({ Started, Replaced, Reloaded, Stopped }: TaskForecast): string {
  return Object.entries({ starts: Started, replaces: Replaced, reloads: Reloaded, stops: Stopped })
    .flatMap(([verb, count]) => (count ? `${verb} ${formatCount(count, "task")}` : []))
    .join(", ");
}

function Field({ change: { Path, Old, New } }: { change: FieldChange }) {
  return (
    <dl>
      <dt title={Path}>{Path.replace(/^TaskTemplate\.(ContainerSpec\.(?!Labels))?/, "")}</dt>
      <dd>
        {Old !== null && <del title={Old}>{shortenDigests(Old)}</del>}
        {New !== null && <ins title={New}>{shortenDigests(New)}</ins>}
      </dd>
    </dl>
  );
}

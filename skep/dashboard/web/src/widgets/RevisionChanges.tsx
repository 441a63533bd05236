import type { FieldChange, RevisionDiff } from "~/api/types";
import { withQuery } from "~/core/url";
import { useQuery } from "~/state/query";
import { useParams } from "~/state/router";
import { Badge } from "~/ui/Badge";
import { Select } from "~/ui/filters";
import { Card } from "~/ui/layout";
import { Empty, Loaded } from "~/ui/states";

/** It repeats the change of the image. */
const IMAGE_LABEL = "Labels.com.docker.stack.image";

interface Props {
  /** The path of a stack or service. */
  base: string;
  numbers: number[];
}

/** The differences between the two revisions that the address chooses. */
export function RevisionChanges({ base, numbers }: Props) {
  const { from, to } = useParams();
  const query = useQuery<RevisionDiff>(withQuery(`${base}/diff`, { from, to }), {
    everyMs: 60_000,
    version: numbers.join(),
    ignoresEvents: true,
  });
  const { From, To } = query.data ?? {};
  const options = numbers.map((number): [string, string] => [`${number}`, `Revision ${number}`]);
  const tools = (
    <>
      <Select label="From" param="from" options={[["", "Previous"], ...options]} />→
      <Select label="To" param="to" options={[["", "Newest"], ...options]} />
    </>
  );
  return (
    <Card title={From ? `Changes from revision ${From} to ${To}` : "Changes"} tools={tools}>
      <Loaded query={query}>
        {({ Changes }) =>
          Changes.length === 0 ? (
            <Empty
              icon="stacks"
              title={From ? "No service differs" : "No earlier revision to compare"}
            />
          ) : (
            Changes.map(({ Name, Action, Fields }) => (
              <div key={Name} class="diff">
                <p class="row">
                  <strong>{Name}</strong>
                  <Badge state={`${Action}d`} />
                </p>
                {Fields.filter(({ Path }) => Path !== IMAGE_LABEL || Fields.length === 1).map(
                  (field) => (
                    <Field key={field.Path} change={field} />
                  ),
                )}
              </div>
            ))
          )
        }
      </Loaded>
    </Card>
  );
}

function Field({ change: { Path, Old, New } }: { change: FieldChange }) {
  return (
    <dl>
      <dt title={Path}>{Path.replace(/^TaskTemplate\.(ContainerSpec\.(?!Labels))?/, "")}</dt>
      <dd>
        {Old !== null && <del>{Old}</del>}
        {New !== null && <ins>{New}</ins>}
      </dd>
    </dl>
  );
}

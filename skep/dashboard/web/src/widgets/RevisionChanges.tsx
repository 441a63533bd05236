import type { RevisionDiff } from "~/api/types";
import { withQuery } from "~/core/url";
import { useQuery } from "~/state/query";
import { useParams } from "~/state/router";
import { Select } from "~/ui/filters";
import { Card } from "~/ui/layout";
import { Empty, Loaded } from "~/ui/states";
import { ChangeList } from "./ChangeList";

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
              title={From ? "No service has changed" : "No earlier revision to compare"}
            />
          ) : (
            <ChangeList changes={Changes} />
          )
        }
      </Loaded>
    </Card>
  );
}

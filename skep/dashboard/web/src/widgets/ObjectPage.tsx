import type { ComponentChildren } from "preact";
import { capitalize } from "~/core/format";
import { type Summaries, useSummary } from "~/state/summary";
import { PageHeader } from "~/ui/layout";
import { Failure, Loading } from "~/ui/states";

interface Props<Kind extends keyof Summaries> {
  kind: Kind;
  name: string;
  children: (object: Summaries[Kind]) => ComponentChildren;
}

/** Load the object that a page is about, or explain why it is missing. */
export function ObjectPage<Kind extends keyof Summaries>({ kind, name, children }: Props<Kind>) {
  const { data, error } = useSummary(kind, name);
  if (data) return <>{children(data)}</>;
  return (
    <>
      <PageHeader title={name} parents={[[capitalize(kind), `/${kind}`]]} />
      <div class="card">{error ? <Failure error={error} /> : <Loading />}</div>
    </>
  );
}

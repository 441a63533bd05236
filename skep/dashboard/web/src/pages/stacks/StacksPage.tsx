import type { EnvironmentStatus } from "~/api/types";
import { formatNumber } from "~/core/format";
import { useMay } from "~/state/context";
import { useEvents } from "~/state/events";
import { useHealth } from "~/state/health";
import { useList } from "~/state/summary";
import { SearchBox } from "~/ui/filters";
import { ExternalLink, ObjectLink } from "~/ui/Link";
import { Card, PageHeader } from "~/ui/layout";
import { TaskMeter } from "~/ui/Meter";
import { Empty } from "~/ui/states";
import { PagedTable } from "~/ui/Table";
import { RelativeTime } from "~/ui/Time";
import { EnvironmentName } from "./EnvironmentName";
import { StackBadge } from "./StackBadge";

export function StacksPage() {
  useEvents();
  const list = useList("stacks");
  const getHealth = useHealth();
  const command = useMay()("update stack") && "skep stack deploy -c compose.yaml shop";
  const hasEnvironments = list.data?.Items.some((stack) => stack.Environment) ?? false;
  return (
    <>
      <PageHeader title="Stacks" />
      <Card title="All stacks" tools={<SearchBox label="Search stacks" />}>
        <PagedTable
          list={list}
          empty={
            <Empty icon="stacks" title="No stacks yet" command={command}>
              A stack groups the services of one compose file.
            </Empty>
          }
          columns={[
            { title: "Stack", cell: ({ Name }) => <ObjectLink kind="stack" name={Name} /> },
            {
              title: "State",
              cell: (stack) => <StackBadge stack={stack} getHealth={getHealth} />,
            },
            { title: "Tasks", cell: (stack) => <TaskMeter of={stack} /> },
            { title: "Services", kind: "number", cell: ({ Services }) => formatNumber(Services) },
            { title: "Stack revision", kind: "number", cell: ({ Revision }) => Revision?.Number },
            {
              title: "Deployed",
              cell: ({ Revision }) => Revision && <RelativeTime time={Revision.CreatedAt} />,
            },
            { title: "Author", cell: ({ Revision }) => Revision?.Author },
            hasEnvironments && {
              title: "Environment",
              kind: "text",
              cell: ({ Environment }) => Environment && <EnvironmentCell of={Environment} />,
            },
          ]}
        />
      </Card>
    </>
  );
}

/** An environment with its first address. The stack's page has the others. */
function EnvironmentCell({ of }: { of: EnvironmentStatus }) {
  const [address, ...others] = of.Addresses;
  return (
    <div>
      <EnvironmentName of={of} />
      <div>
        {address && <ExternalLink to={address} />}
        {others.length > 0 && ` and ${others.length} more`}
      </div>
    </div>
  );
}

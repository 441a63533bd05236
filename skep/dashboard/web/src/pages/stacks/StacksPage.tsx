import { formatNumber } from "~/core/format";
import { useMay } from "~/state/context";
import { useEvents } from "~/state/events";
import { useHealth } from "~/state/health";
import { useList } from "~/state/summary";
import { SearchBox } from "~/ui/filters";
import { ObjectLink } from "~/ui/Link";
import { Card, PageHeader } from "~/ui/layout";
import { TaskMeter } from "~/ui/Meter";
import { Empty } from "~/ui/states";
import { PagedTable } from "~/ui/Table";
import { RelativeTime } from "~/ui/Time";
import { StackBadge } from "./StackBadge";

export function StacksPage() {
  useEvents();
  const list = useList("stacks");
  const getHealth = useHealth();
  const command = useMay()("update stack") && "skep stack deploy -c compose.yaml shop";
  return (
    <>
      <PageHeader title="Stacks" />
      <Card title="All stacks" tools={<SearchBox label="Search stacks" />}>
        <PagedTable
          list={list}
          empty={
            <Empty icon="stacks" title="No stacks yet" command={command}>
              A stack is the services of one compose file.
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
          ]}
        />
      </Card>
    </>
  );
}

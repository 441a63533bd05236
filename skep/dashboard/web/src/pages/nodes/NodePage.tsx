import type { DrainStatus, Node, NodeSummary } from "~/api/types";
import { capitalize, formatBytes, formatCores, formatCount } from "~/core/format";
import { path } from "~/core/url";
import { useMay } from "~/state/context";
import { useEvents } from "~/state/events";
import { useHistory } from "~/state/history";
import { useQuery } from "~/state/query";
import { Badge } from "~/ui/Badge";
import { ObjectLink } from "~/ui/Link";
import { Card, Facts, Labels, PageHeader } from "~/ui/layout";
import { Loaded } from "~/ui/states";
import { Table } from "~/ui/Table";
import { RelativeTime } from "~/ui/Time";
import { Problems } from "~/widgets/Findings";
import { LoadCharts } from "~/widgets/LoadCharts";
import { ObjectPage } from "~/widgets/ObjectPage";
import { TaskList } from "~/widgets/TaskList";
import { VolumesCard } from "~/widgets/volumes";
import { NodeActions } from "./actions";
import { NodeHealth } from "./NodeHealth";
import { getRole, NodeBadges } from "./NodesPage";

export function NodePage({ name }: { name: string }) {
  useEvents({ node: [name] });
  return (
    <ObjectPage kind="nodes" name={name}>
      {(node) => <NodeView node={node} />}
    </ObjectPage>
  );
}

function NodeView({ node }: { node: NodeSummary }) {
  const may = useMay();
  const stats = useHistory("nodes", { id: [node.ID] });
  const own = stats.data?.Items[0];
  return (
    <>
      <PageHeader
        title={node.Name}
        parents={[["Nodes", "/nodes"]]}
        badge={<NodeBadges node={node} />}
        subtitle={`${capitalize(getRole(node))} · ${node.Address} · ${formatCount(node.RunningTasks, "task")} running`}
      >
        {may("update node") && <NodeActions node={node} />}
      </PageHeader>
      <Problems of={{ node: [node.Name] }} />
      {node.Availability === "drain" && may("inspect node", "") && <Drain node={node} />}
      {own && <NodeHealth node={node} stats={own} />}
      <TaskList filters={{ node: node.ID }} />
      <VolumesCard filters={{ node: [node.Name] }} />
      <Machine node={node} />
      <LoadCharts stats={stats} />
    </>
  );
}

function Drain({ node }: { node: NodeSummary }) {
  const { data: drain } = useQuery<DrainStatus>(path`/nodes/${node.ID}/drain`, { everyMs: 2000 });
  if (!drain?.State) return null;
  const tasks = [...(drain.Tasks ?? []), ...(drain.PendingTasks ?? [])];
  const facts = {
    Progress: drain.Message,
    Started: drain.StartedAt && <RelativeTime time={drain.StartedAt} />,
    Deadline: !drain.EndedAt && drain.Deadline && <RelativeTime time={drain.Deadline} />,
    "Stopped by the deadline": drain.ForcedTasks?.join(", "),
    "Down until the node returns": drain.WaitingServices?.join(", "),
  };
  return (
    <Card title="Drain" tools={<Badge state={drain.State} />}>
      <Facts facts={facts} />
      {tasks.length > 0 && (
        <Table
          rows={tasks}
          getKey={(task) => task.ID}
          columns={[
            {
              title: "Waiting task",
              cell: ({ Name, ID }) => <ObjectLink kind="task" name={Name} id={ID} />,
            },
            { title: "Reason", kind: "text", cell: (task) => task.Reason },
          ]}
        />
      )}
    </Card>
  );
}

function Machine({ node }: { node: NodeSummary }) {
  const query = useQuery<Node>(path`/nodes/${node.ID}`);
  return (
    <Card title="Machine">
      <Loaded query={query}>
        {({ Description: { Platform, Resources }, Spec, Status }) => (
          <>
            <Facts
              facts={{
                ID: <code>{node.ID}</code>,
                Platform: Platform.OS && `${Platform.OS}/${Platform.Architecture}`,
                Cores: formatCores(Resources.NanoCPUs),
                Memory: formatBytes(Resources.MemoryBytes),
                Version: node.Version,
                Message: Status.Message,
              }}
            />
            <Labels labels={Spec.Labels} />
          </>
        )}
      </Loaded>
    </Card>
  );
}

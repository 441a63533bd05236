import type { GroupMemberStatus, Overview } from "~/api/types";
import { formatBytes, NONE } from "~/core/format";
import { useMay } from "~/state/context";
import { useQuery } from "~/state/query";
import { Badge, type Tone } from "~/ui/Badge";
import { ObjectLink } from "~/ui/Link";
import { Card } from "~/ui/layout";
import { Table } from "~/ui/Table";

const ROLES: Record<string, [string, Tone]> = {
  primary: ["primary", "good"],
  synced: ["synced standby", "good"],
  standby: ["standby", "neutral"],
  unsynced: ["standby, not synced", "warning"],
  missing: ["missing", "bad"],
};

/** The members of a replication group, with roles and lag; nothing for another service. */
export function MembersCard({ service }: { service: string }) {
  const { data, error } = useQuery<Overview>(useMay()("inspect cluster") && "/cluster/overview");
  const members = data?.Groups?.find(({ Service }) => Service === service)?.Members;
  if (!members) return null;
  return (
    <Card title="Members">
      <Table
        rows={error ? members.map(markUnknown) : members}
        getKey={({ Name }) => Name}
        columns={[
          { title: "Member", cell: ({ Name }) => Name },
          {
            title: "Node",
            cell: ({ Node }) => (Node ? <ObjectLink kind="node" name={Node} /> : NONE),
          },
          {
            title: "Role",
            cell({ State }) {
              const [state, tone] = ROLES[State] ?? ["unknown", "warning"];
              return <Badge state={state} tone={tone} />;
            },
          },
          { title: "Lag", kind: "number", cell: ({ LagBytes }) => formatBytes(LagBytes) },
        ]}
      />
    </Card>
  );
}

function markUnknown(member: GroupMemberStatus): GroupMemberStatus {
  return { ...member, State: "unknown", LagBytes: null };
}

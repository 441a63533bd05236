/** The overview's capacity, quorum and certificates. */

import type { ClusterStatus, ClusterSummary, ManagerReport } from "~/api/types";
import { formatCount, formatNumber, NONE } from "~/core/format";
import { useClusterStatus } from "~/state/context";
import type { Query } from "~/state/query";
import { Badge } from "~/ui/Badge";
import { ObjectLink } from "~/ui/Link";
import { Card } from "~/ui/layout";
import { HealthBar, Tile } from "~/ui/Meter";
import { Empty, Loaded } from "~/ui/states";
import { Table } from "~/ui/Table";
import { Expiry } from "~/ui/Time";
import { UsageTiles } from "~/widgets/UsageTiles";

export function Totals({ totals }: { totals: ClusterSummary }) {
  const { Nodes, ReadyNodes, RunningTasks, DesiredTasks, UnavailableNodes } = totals;
  return (
    <div class="grid tiles">
      <Tile
        label="Nodes"
        value={formatNumber(ReadyNodes)}
        unit={`of ${formatNumber(Nodes)} ready`}
        note={UnavailableNodes > 0 && `${formatNumber(UnavailableNodes)} drained or paused`}
      >
        <HealthBar up={ReadyNodes} wanted={Nodes} />
      </Tile>
      <Tile
        label="Running tasks"
        value={formatNumber(RunningTasks)}
        unit={`of ${formatNumber(DesiredTasks)} wanted`}
        note={`in ${formatCount(totals.Services, "service")}`}
      >
        <HealthBar up={RunningTasks} wanted={DesiredTasks} />
      </Tile>
      <UsageTiles of={totals} />
    </div>
  );
}

export function Managers() {
  const status = useClusterStatus();
  return (
    <Card title="Quorum" tools={status.data && <QuorumBadge status={status.data} />}>
      <Loaded query={status}>
        {({ Members }) => (
          <Table
            rows={Members.toSorted((a, b) => a.Hostname.localeCompare(b.Hostname))}
            getKey={(member) => member.NodeID}
            columns={[
              {
                title: "Manager",
                cell: ({ Hostname, NodeID }) => (
                  <ObjectLink kind="node" name={Hostname || NodeID} id={NodeID} />
                ),
              },
              { title: "State", cell: (member) => <Badge state={getManagerState(member)} /> },
              { title: "Version", cell: (member) => member.Version || NONE },
              {
                title: "Entries behind",
                kind: "number",
                cell: (member) => formatNumber(member.IsReachable ? member.Lag : null),
              },
            ]}
          />
        )}
      </Loaded>
    </Card>
  );
}

function getManagerState({ IsReachable, IsLeader, IsVoter }: ManagerReport): string {
  if (!IsReachable) return "unreachable";
  if (IsLeader) return "leader";
  return IsVoter ? "follower" : "learner";
}

function QuorumBadge({ status }: { status: ClusterStatus }) {
  if (!status.HasQuorum) return <Badge state="lost" tone="bad" />;
  const voters = status.Members.filter((member) => member.IsVoter);
  const spare =
    voters.filter((voter) => voter.IsReachable).length - Math.floor(voters.length / 2) - 1;
  if (spare === 0) return <Badge state="no manager to spare" tone="warning" />;
  return <Badge state={`${formatCount(spare, "manager")} to spare`} tone="good" />;
}

export function Certificates({ summary }: { summary: Query<ClusterSummary> }) {
  return (
    <Card title="Next certificates to expire">
      <Loaded query={summary}>
        {({ Certificates }) =>
          Certificates.length === 0 ? (
            <Empty icon="secrets" title="No certificates" />
          ) : (
            <Table
              rows={Certificates}
              getKey={({ Kind, Name }) => Kind + Name}
              columns={[
                {
                  title: "Certificate",
                  cell: ({ Kind, Name }) => <ObjectLink kind={Kind} name={Name} />,
                },
                { title: "Kind", cell: ({ Kind }) => (Kind === "root" ? "root CA" : Kind) },
                { title: "Expires", cell: ({ ExpiresAt }) => <Expiry time={ExpiresAt} /> },
              ]}
            />
          )
        }
      </Loaded>
    </Card>
  );
}

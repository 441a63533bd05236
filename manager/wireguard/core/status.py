"""Build the response of `GET /cluster/wireguard`."""

from __future__ import annotations

from msgspec.structs import replace

from manager.state.core.query import View
from manager.state.refs import get_cluster
from manager.wireguard.core.members import build_peer
from manager.wireguard.core.progress import Members, explain_rotation, explain_switch, is_encrypted
from manager.wireguard.core.reports import Member, Observed, list_members
from skep.api.labels.table.wireguard import WIREGUARD, WIREGUARD_PORT
from skep.api.types.networking.wireguard_status import WireGuardNodeStatus, WireGuardStatus
from skep.process.times import to_api_time


def build_status(view: View, observed: Observed) -> WireGuardStatus:
    """Return the cluster's phase, what it waits for, and its nodes."""
    cluster, members = get_cluster(view.clusters), list_members(view.nodes.scan())
    port = WIREGUARD_PORT.read(cluster.spec.Labels)
    nodes = (_describe_node(member, members, observed, port) for member in members.values())
    return WireGuardStatus(
        IsEnabled=WIREGUARD.read(cluster.spec.Labels),
        Phase=cluster.wireguard.phase,
        IsEncrypted=is_encrypted(cluster, members, observed),
        Port=port,
        WaitingFor=explain_switch(cluster, members, observed)
        or explain_rotation(members, observed),
        Nodes=sorted(nodes, key=lambda node: (node.Name, node.NodeID)),
    )


def _describe_node(
    member: Member, members: Members, observed: Observed, port: int
) -> WireGuardNodeStatus:
    node, stored = member.node, member.stored
    status = WireGuardNodeStatus(
        NodeID=node.id,
        Name=node.display_name,
        Address=stored.address,
        PublicKey=stored.public_key,
        KeyCreatedAt=to_api_time(stored.key_created_ns) if stored.public_key else "",
        IsRotating=stored.is_rotating,
        Endpoints=[*build_peer(node, stored, port).Endpoints],
        IsRelay=bool(stored.relay_slot),
        IsReady=stored.is_ready and bool(stored.public_key),
        IsDown=member.is_down,
    )
    if (release := observed.refused.get(node.id)) is not None:
        return replace(status, IsReady=False, Error=f"it runs Skep {release}, without WireGuard")
    if (report := observed.get_report(node.id)) is None:
        return status

    def is_up(peer_id: str) -> bool:
        return peer_id in members and not members[peer_id].is_down

    return replace(
        status,
        HasReport=True,
        Implementation=report.Implementation,
        DirectPeerCount=report.DirectPeerCount,
        RelayedPeers={peer: relay for peer, relay in report.RelayedPeers.items() if is_up(peer)},
        UnreachablePeers=sorted(filter(is_up, report.UnreachablePeers)),
        Error=report.Error,
    )

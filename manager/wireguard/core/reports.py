"""The nodes' reports as the leader keeps them, and the observations that decisions start from."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Final

from msgspec import Struct
from msgspec.structs import replace

from manager.state.core.query import View
from manager.state.objects.node import Node, NodeWireGuard
from manager.state.queries.node_status import may_get_traffic
from skep.api.types.networking.wireguard import WireGuardPhase
from skep.api.types.networking.wireguard_sync import WireGuardReport
from skep.process.printable import sanitize_line

UNREACHABLE_GRACE_S: Final = 10.0
"""The time for a first handshake, and then for one through a relay. It is no fault until then."""

_IMPLEMENTATIONS: Final = ("kernel", "wireguard-go")


class NodeReport(Struct, frozen=True):
    """A node's last report, and since when it has listed each unreachable peer."""

    content: WireGuardReport
    unreachable_since_s: Mapping[str, float] = {}
    is_key_refused: bool = False  # the report's error is then the leader's


class Observed(Struct, frozen=True, kw_only=True):
    """What the leader knows beyond the store. The versions are those of its `PeerTable`.

    phase:    the phase of `settings_version`, which follows the store after a moment.
    reports:  only from the nodes that have a stream of updates.
    refused:  the release of each node that may not register, since it is too old.
    """

    phase: WireGuardPhase = WireGuardPhase.OFF
    settings_version: int = 0
    key_version: int = 0
    reports: Mapping[str, NodeReport] = {}
    refused: Mapping[str, str] = {}
    now_s: float = 0.0

    def get_report(self, node_id: str, min_version: int = 0) -> WireGuardReport | None:
        """Return a node's report if it has applied at least this version."""
        report = self.reports.get(node_id)
        return report.content if report and report.content.Version >= min_version else None


class Member(Struct, frozen=True):
    """A node with a WireGuard address. Steps wait only for members that are not down."""

    node: Node
    stored: NodeWireGuard
    is_down: bool


def list_members(nodes: Iterable[Node]) -> dict[str, Member]:
    """Return the nodes that have an address, by id."""
    return {
        node.id: Member(node, node.wireguard, is_down=not may_get_traffic(node))
        for node in nodes
        if node.wireguard is not None
    }


def build_node_report(
    view: View, report: WireGuardReport, previous: NodeReport | None, now_s: float
) -> NodeReport:
    """Limit a report, which is untrusted, to known nodes and printable text."""

    def find_id(node_id: str) -> str:
        """Return the store's own string, so that a thousand reports share it."""
        node = view.nodes.get(node_id)
        return "" if node is None else node.id

    relayed = {find_id(peer): find_id(relay) for peer, relay in report.RelayedPeers.items()}
    content = replace(
        report,
        Implementation=report.Implementation if report.Implementation in _IMPLEMENTATIONS else "",
        Error=sanitize_line(report.Error),
        DirectPeerCount=min(max(report.DirectPeerCount, 0), len(view.nodes)),
        RelayedPeers={peer: relay for peer, relay in relayed.items() if peer},
        UnreachablePeers=frozenset(filter(None, map(find_id, report.UnreachablePeers))),
    )
    since_s = {} if previous is None else previous.unreachable_since_s
    return NodeReport(content, {id_: since_s.get(id_, now_s) for id_ in content.UnreachablePeers})

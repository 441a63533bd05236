"""Decide whether other nodes can still reach the tasks of a node that has no session.

The evidence is the leader's probe of the node's host, and the reports of its *peers*: the ready
nodes that share a network with its tasks, and therefore probe their tunnels to it. Nodes of older
releases do not probe; `has_older_nodes` is true if the cluster contains such a node.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from itertools import islice
from typing import Final

from manager.state.core.query import View
from manager.state.objects.node import Node
from manager.state.queries.node_status import has_session, is_live
from manager.state.queries.targets import is_target
from skep.api.types.monitoring.node_health import BrokenPath
from skep.api.types.nodes import has_engine
from skep.api.wire_version import supported_version

WITHDRAWAL_DELAY_S: Final = 3.5
"""How long a node must be unreachable before its tasks are *withdrawn* from load balancing."""

# Tasks stay withdrawn until the daemon reconnects, because the host may have rebooted meanwhile.
# A host that has answered a probe therefore gets more time to recover from a network fault.
_HOST_UP_WITHDRAWAL_DELAY_S: Final = 30.0
# In a large cluster, not every peer probes every node. If a host does not answer the leader's
# probe, this many peer reports are enough to consider it unreachable.
_MIN_FAILURE_REPORTS: Final = 3
_FIRST_PROBING_VERSION: Final = 3
# Peers report a dead machine within about 5 s. This leaves time for a slow link or a busy peer.
_PEER_REPORT_DELAY_S: Final = 15.0


class AbsenceEvidence:
    """The probe results for one node since its session was lost.

    is_reachable:     the latest probe result; None until the first probe.
    has_host_failed:  the host has missed a probe, so it may have rebooted.
    """

    def __init__(self, since_s: float) -> None:
        self.is_reachable: bool | None = None
        self.has_host_failed = self._has_host_answered = False
        self._suspected_since_s = since_s
        self._silent_since_s = since_s
        self._confirmed_s = float("-inf")

    def record(self, now_s: float, *, is_host_up: bool, is_reachable: bool) -> None:
        """Record the result of a probe."""
        self._has_host_answered |= is_host_up
        self.is_reachable = is_reachable
        if is_host_up:
            self._silent_since_s = now_s
        if is_host_up and is_reachable:
            self._confirmed_s = now_s
        # Peer reports lag, so a lack of reports resets the timer only if the host has answered.
        if is_reachable and self._has_host_answered:
            self._suspected_since_s = now_s

    @property
    def is_host_silent(self) -> bool:
        """Whether the host has been probed, and has not answered since the session was lost."""
        return self.is_reachable is not None and not self._has_host_answered

    def may_serve(self, now_s: float, grace_period_s: float) -> bool:
        """Return whether the tasks may be reachable, tolerating an outage of `grace_period_s`."""
        return self.is_reachable is not False or now_s < self._confirmed_s + grace_period_s

    def is_confirmed_by_peers(self, now_s: float) -> bool:
        """Return whether peers still reach a silent host, so that its firewall drops the probes."""
        return bool(self.is_reachable) and now_s - self._silent_since_s >= _PEER_REPORT_DELAY_S

    def is_withdrawal_due(self, now_s: float, *, has_older_nodes: bool) -> bool:
        """Return whether the node has been unreachable long enough to withdraw its tasks."""
        is_delay_extended = self._has_host_answered and not has_older_nodes
        delay_s = _HOST_UP_WITHDRAWAL_DELAY_S if is_delay_extended else WITHDRAWAL_DELAY_S
        return self.is_reachable is False and now_s - self._suspected_since_s >= delay_s


def has_nodes_without_probes(view: View) -> bool:
    """Return whether any node is too old to probe, and relies on the leader to find dead peers."""
    return any(
        is_live(node)
        and node.description.Engine.EngineVersion
        and has_engine(node.description)
        and not _supports_probing(node)
        for node in view.nodes.scan()
    )


def is_node_reachable(
    view: View,
    node_id: str,
    paths_to: Mapping[str, BrokenPath],
    *,
    is_host_up: bool,
    has_older_nodes: bool,
) -> bool:
    """Return whether any node may still reach a node's tasks.

    paths_to:  the broken paths to the node, keyed by the id of the reporting node.
    """
    reporters = {id_ for id_, path in paths_to.items() if path.fault.is_closed}
    if not is_host_up and (has_older_nodes or len(reporters) >= _MIN_FAILURE_REPORTS):
        return False
    if is_host_up and not reporters:
        return True
    return any(peer.id not in reporters for peer in _iter_peers(view, node_id))


def count_required_reports(view: View, node_id: str) -> int:
    """Return how many nodes must agree that a node is silent: most of the others, or three.

    Three are most of its four probe partners. Absent nodes count among the others, so that a
    leader that is itself cut off finds no majority.
    """
    others = (
        node
        for node in view.nodes.scan()
        if node.id != node_id and is_live(node) and has_engine(node.description)
    )
    return len([*islice(others, 2 * _MIN_FAILURE_REPORTS - 1)]) // 2 + 1


def _iter_peers(view: View, node_id: str) -> Iterator[Node]:
    network_ids = {
        network.network_id
        for task in filter(is_target, view.tasks.by(node=node_id))
        for network in task.networks
        if network.addresses
    }
    for network_id in network_ids:
        for node in map(view.nodes.require, view.nodes.list_ids(network=network_id)):
            if node.id != node_id and _may_report(node):
                yield node
    for network_id in network_ids:
        for task in map(view.tasks.require, view.tasks.list_ids(network=network_id)):
            other = view.nodes.get(task.node_id) if task.node_id != node_id else None
            if other is not None and is_target(task) and _may_report(other):
                yield other


def _may_report(node: Node) -> bool:
    return has_session(node) and has_engine(node.description)


def _supports_probing(node: Node) -> bool:
    return supported_version(node.description) >= _FIRST_PROBING_VERSION

"""Check changes of the swarm's WireGuard labels."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from manager.reporting.finding import join_escaped_names
from manager.state.objects.cluster import Cluster
from manager.state.objects.node import Node
from manager.state.queries.node_release import has_engine_0_4
from manager.wireguard.core.members import needs_interface
from skep.api.errors import Conflict
from skep.api.labels.row import Labels
from skep.api.labels.table.wireguard import WIREGUARD, WIREGUARD_PORT


def check_wireguard_labels(labels: Labels, cluster: Cluster, nodes: Iterable[Node]) -> None:
    """Check the swarm's new labels against its state. Errors: Conflict, InvalidSpec."""
    stored = cluster.spec.Labels
    if WIREGUARD.read(stored) and not WIREGUARD.read(labels):
        raise Conflict(
            f"the label {WIREGUARD} cannot turn off the encryption between the nodes, so that "
            "this never happens by accident: run `skep wireguard disable`"
        )
    if WIREGUARD.read(labels) and not WIREGUARD.read(stored):
        check_releases(nodes)
    check_port(labels, cluster)


def check_port(labels: Labels, cluster: Cluster) -> None:
    """Check WireGuard's port in the swarm's new labels. Errors: Conflict, InvalidSpec."""
    port, state = WIREGUARD_PORT.read(labels), cluster.wireguard
    if WIREGUARD.read(labels) and port == cluster.data_path_port:
        raise WIREGUARD_PORT.error(f"overlay networks use UDP port {port}: choose another")
    is_in_use = state.phase.carries_traffic or state.previous_phase.carries_traffic
    if is_in_use and port != WIREGUARD_PORT.read(cluster.spec.Labels):
        raise Conflict(
            "WireGuard's port cannot change while traffic uses it: run `skep wireguard disable`, "
            f"and then `skep wireguard enable --port {port}`"
        )


def check_disable(cluster: Cluster, relayed: Sequence[Node], blocked: Sequence[Node]) -> None:
    """Refuse to switch WireGuard off while nodes need a relay, or block VXLAN. Errors: Conflict."""
    port = cluster.data_path_port
    obstacles = (
        (relayed, "a relay is needed for {}"),
        (blocked, f"UDP port {port} is closed in the firewall of {{}}"),
    )
    if reasons := [
        text.format(join_escaped_names(sorted(node.display_name for node in nodes)))
        for nodes, text in obstacles
        if nodes
    ]:
        raise Conflict(
            f"nodes would be cut off without WireGuard, so it stays on: {'; '.join(reasons)}. "
            f"Let all nodes reach each other directly on UDP port {port}, or add --force"
        )


def check_releases(nodes: Iterable[Node]) -> None:
    """Refuse WireGuard while a node, even one that is down, runs a release without it."""
    if old := [n.display_name for n in nodes if needs_interface(n) and not has_engine_0_4(n)]:
        raise Conflict(
            "WireGuard needs Skep 0.4.0 or later on every node: upgrade or remove "
            + join_escaped_names(old)
        )

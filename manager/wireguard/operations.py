"""Switch WireGuard on or off, and request new keys. The leader's loop does the rest."""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass
from functools import partial

from msgspec.structs import replace

from manager.raft.proposals import NotLeader
from manager.routing.env import ClusterEnv
from manager.state.core.transaction import Transaction
from manager.state.objects.cluster import Cluster
from manager.state.objects.node import Node
from manager.state.refs import get_cluster
from manager.tunnel.broadcast import select_nodes
from manager.wireguard.core.members import change_member
from manager.wireguard.core.progress import list_relayed
from manager.wireguard.core.reports import Observed, list_members
from manager.wireguard.core.settings import check_disable, check_wireguard_labels
from manager.wireguard.core.status import build_status
from skep.api.errors import Conflict
from skep.api.labels.table.wireguard import WIREGUARD, WIREGUARD_PORT
from skep.api.types.networking.wireguard_status import WireGuardStatus


@dataclass(frozen=True, kw_only=True)
class WireGuardEnv(ClusterEnv):
    """A `ClusterEnv` with the nodes' WireGuard reports; they are None on a follower."""

    observe_wireguard: Callable[[], Observed | None] = lambda: None


async def inspect(env: WireGuardEnv) -> WireGuardStatus:
    """Return the state of WireGuard. Errors: NotLeader."""
    view = await env.store.read_current()
    return build_status(view, _get_reports(env))


async def enable(env: WireGuardEnv, port: int | None) -> None:
    """Begin to switch WireGuard on. Errors: Conflict, InvalidSpec."""
    labels = {WIREGUARD.name: "on"}
    if port is not None:
        labels[WIREGUARD_PORT.name] = str(port)

    def change(tx: Transaction) -> None:
        cluster = get_cluster(tx.clusters)
        check_wireguard_labels(cluster.spec.Labels | labels, cluster, tx.nodes.scan())
        _set_labels(tx, cluster, labels)

    await env.store.update(change)


async def check_direct_paths(env: WireGuardEnv, blocked: Sequence[Node]) -> None:
    """Refuse to switch WireGuard off if that is known to cut nodes off.

    blocked:  the nodes whose own firewalls drop the overlay networks' port.
    Errors:  Conflict, NotLeader.
    """
    view = await env.store.read_current()
    relayed = [m.node for m in list_relayed(list_members(view.nodes.scan()), _get_reports(env))]
    check_disable(get_cluster(view.clusters), relayed, blocked)


async def disable(env: WireGuardEnv) -> None:
    """Begin to switch WireGuard off."""

    def change(tx: Transaction) -> None:
        if WIREGUARD.read((cluster := get_cluster(tx.clusters)).spec.Labels):
            _set_labels(tx, cluster, {WIREGUARD.name: "off"})

    await env.store.update(change)


async def rotate(env: WireGuardEnv, names: Collection[str]) -> None:
    """Request new keys of the named nodes, or of all. Errors: Conflict, NotFound."""
    view = await env.store.read_current()
    if not WIREGUARD.read(get_cluster(view.clusters).spec.Labels):
        raise Conflict("WireGuard is off, so the nodes have no keys: run `skep wireguard enable`")
    nodes = select_nodes(view, names, "WireGuard key")
    await env.store.batch(
        partial(change_member, node.id, {"needs_new_key": True})
        for node in nodes
        if node.wireguard is not None and node.wireguard.public_key
    )


def _get_reports(env: WireGuardEnv) -> Observed:
    if (observed := env.observe_wireguard()) is None:
        raise NotLeader
    return observed


def _set_labels(tx: Transaction, cluster: Cluster, labels: Mapping[str, str]) -> None:
    spec = replace(cluster.spec, Labels={**cluster.spec.Labels, **labels})
    if spec != cluster.spec:
        tx.clusters.update(replace(cluster, spec=spec))

"""Wait until the nodes enforce a policy, user or credential change."""

from __future__ import annotations

from collections.abc import Callable, Collection
from dataclasses import dataclass
from typing import Final, Protocol

from manager.reporting.finding import join_names
from manager.routing.env import ClusterEnv
from manager.state.objects.node import Node
from manager.trust.core.checks import list_older_nodes
from skep.api.types.nodes import NodeState, has_engine

_TIMEOUT_S: Final = 2.0


class NodeConfirmations(Protocol):
    """Waits until nodes confirm that they enforce the policy."""

    async def wait_confirmed(self, node_ids: Collection[str], timeout_s: float) -> list[str]:
        """Wait for nodes to enforce the current state; return the ids of any that time out."""
        ...


@dataclass(frozen=True, kw_only=True)
class AccessEnv(ClusterEnv):
    """A `ClusterEnv` that, on the leader, can wait for nodes to confirm access changes."""

    access_feed: Callable[[], NodeConfirmations | None] = lambda: None


async def wait_for_nodes(env: AccessEnv) -> list[str]:
    """Wait for the nodes' confirmations, on the leader; return a warning if some are missing."""
    nodes = [node for node in env.store.view().nodes.scan() if _has_enforcing_daemon(node)]
    behind = {node.id for node in nodes}
    if (feed := env.access_feed()) is not None:
        # Wait for every node that is not down: after a failover, nodes re-register quickly.
        live = [node.id for node in nodes if node.status.State is not NodeState.DOWN]
        behind = behind.difference(live).union(await feed.wait_confirmed(live, _TIMEOUT_S))
    if not behind:
        return []
    names = join_names([node.display_name for node in nodes if node.id in behind])
    return [f"the change has not reached {names} yet: the earlier rights hold there until it does"]


def _has_enforcing_daemon(node: Node) -> bool:
    has_registered = bool(node.description.Engine.EngineVersion)
    return has_registered and has_engine(node.description) and not list_older_nodes([node])

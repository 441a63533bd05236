"""Wait until the nodes enforce a policy, user or credential change."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

from manager.access.feed import AccessFeed
from manager.reporting.finding import join_names
from manager.routing.env import ClusterEnv
from manager.state.objects.node import Node
from manager.trust.core.checks import list_outdated_nodes
from skep.api.types.nodes import NodeState, has_engine

_TIMEOUT_S: Final = 2.0


@dataclass(frozen=True, kw_only=True)
class AccessEnv(ClusterEnv):
    """A `ClusterEnv` that, on the leader, can wait for nodes to confirm access changes."""

    access_feed: Callable[[], AccessFeed | None] = lambda: None


async def wait_for_nodes(env: AccessEnv) -> list[str]:
    """Wait for the nodes' confirmations, on the leader; return a warning if some are missing."""
    nodes = [node for node in env.store.view().nodes.scan() if _has_enforcing_daemon(node)]
    lagging_ids = {node.id for node in nodes}
    if (feed := env.access_feed()) is not None:
        # Wait for every node that is not down: after a failover, nodes re-register quickly.
        live = [node.id for node in nodes if node.status.State is not NodeState.DOWN]
        lagging_ids = lagging_ids.difference(live).union(
            await feed.wait_confirmed(live, _TIMEOUT_S)
        )
    if not lagging_ids:
        return []
    names = join_names([node.display_name for node in nodes if node.id in lagging_ids])
    return [f"the change has not reached {names} yet: the earlier rights hold there until it does"]


def _has_enforcing_daemon(node: Node) -> bool:
    has_registered = bool(node.description.Engine.EngineVersion)
    return has_registered and has_engine(node.description) and not list_outdated_nodes([node])

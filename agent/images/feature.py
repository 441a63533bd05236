"""Register the sharing of images between nodes, and the clean-up of unused images."""

from __future__ import annotations

from typing import Final

from agent.feature import DaemonContext, NodeContext, NodeFeature, log_failure
from agent.health.monitor import HealthMonitor
from agent.hooks import Hooks
from agent.host.core.addresses import split_host_port
from agent.images import promotion
from agent.images.cleanup import routes
from agent.images.cleanup.collector import ImageCollector
from agent.images.sharing import ImageSharing
from agent.images.tracker_client import TrackerClient
from engine.images.retention import stop_keeping


def _create(context: NodeContext) -> Hooks:
    engine, node = context.engine, context.node
    sharing = ImageSharing(
        engine.containers,
        context.get(TrackerClient),
        node.certificates,
        split_host_port(node.state.listen, 0)[0],
        engine.overlay.state,
        context.clock,
    )
    server = context.add(sharing.server)
    server.on_listening = engine.wireguard.set_peer_port
    context.add(sharing.puller)
    context.get(HealthMonitor).add_problem_source("the port for peers", server.list_problems)
    return Hooks(
        loops={**sharing.list_loops(), "image cleanup": context.get(ImageCollector).run},
        session_loops=sharing.list_session_loops,
    )


async def _leave(context: DaemonContext, _node_id: str) -> None:
    await log_failure(stop_keeping(context.engine.containers.images))


FEATURE: Final = NodeFeature(_create, _leave, routers=(routes.router, promotion.router))

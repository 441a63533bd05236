"""Register WireGuard between the nodes."""

from __future__ import annotations

from functools import partial
from typing import Final

from agent.feature import DaemonContext, NodeContext, NodeFeature, log_failure
from agent.health.monitor import HealthMonitor
from agent.hooks import Hooks
from agent.link.messages import SessionMessage
from agent.wireguard.sync import WireGuardSync
from engine.overlay.wireguard import set_wireguard


def build_hooks(sync: WireGuardSync) -> Hooks:
    """Return the hooks that follow the leader while the cluster has WireGuard."""

    async def on_settings(message: SessionMessage) -> None:
        sync.set_enabled(is_enabled=message.has_wireguard)

    return Hooks(
        on_settings=on_settings,
        session_loops=lambda link: {"WireGuard": partial(sync.run, link)},
        has_host_state=lambda: sync.is_configured,
    )


def _create(context: NodeContext) -> Hooks:
    engine, health = context.engine, context.get(HealthMonitor)
    set_traffic = partial(set_wireguard, engine.overlay)
    sync = context.add(
        WireGuardSync(engine.wireguard, set_traffic, context.clock, lambda: context.node.node_id)
    )
    health.add_problem_source("the WireGuard interface", engine.wireguard.list_problems)
    health.add_problem_source("WireGuard's updates", sync.list_problems)
    health.list_unreachable_peers = sync.list_unreachable_peers
    return build_hooks(sync)


async def _leave(context: DaemonContext, _node_id: str) -> None:
    await log_failure(set_wireguard(context.engine.overlay, None))
    await log_failure(context.engine.wireguard.remove())


FEATURE: Final = NodeFeature(_create, _leave)

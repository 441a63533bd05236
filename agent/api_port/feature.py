"""Register the API's TLS port. The daemon serves it, also without a node."""

from __future__ import annotations

from functools import partial
from typing import Final

from agent.api_port import routes
from agent.api_port.port import ApiPort
from agent.feature import DaemonContext, NodeContext, NodeFeature
from agent.health.monitor import HealthMonitor
from agent.hooks import Hooks
from agent.link.messages import SessionMessage


def build_hooks(port: ApiPort) -> Hooks:
    """Return the hooks that pass on the leader's order, and keep the certificate current."""

    async def on_settings(message: SessionMessage) -> None:
        port.set_order(message.api_port)

    return Hooks(
        on_settings=on_settings,
        session_loops=lambda link: {"TLS certificate": partial(port.run_session, link)},
    )


def _create(context: NodeContext) -> Hooks:
    port = context.get(ApiPort)
    context.get(HealthMonitor).add_problem_source("the API's TLS port", port.list_problems)
    return build_hooks(port)


async def _leave(context: DaemonContext, _node_id: str) -> None:
    context.get(ApiPort).set_order(None)


FEATURE: Final = NodeFeature(_create, _leave, routers=(routes.router,))

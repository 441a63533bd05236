"""Register the tunnels to managers, and the stream that orders them and asks for logs."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from functools import partial
from typing import Final

from agent.feature import NodeContext, NodeFeature
from agent.hooks import Hooks
from agent.link.link import Link
from agent.link.messages import SessionMessage
from agent.tasks.log_publisher import LogPublisher
from agent.tunnel.dialer import TunnelDialer, serve_tunnel
from agent.tunnel.server import TunnelServer


def build_hooks(serve: Callable[[str], Awaitable[None]], logs: LogPublisher) -> Hooks:
    """Return the hooks that follow the leader's orders. `serve` runs a tunnel to an address."""
    dialer = TunnelDialer(serve)

    async def follow_orders(link: Link) -> None:
        await logs.run(link, dialer.follow_orders(link))

    async def on_settings(message: SessionMessage) -> None:
        if message.managers:
            dialer.prune_tunnels(dict(message.managers))

    return Hooks(
        loops={"tunnels": dialer.run},
        session_loops=lambda link: {"logs and tunnels": partial(follow_orders, link)},
        on_settings=on_settings,
    )


def _create(context: NodeContext) -> Hooks:
    node, server = context.node, TunnelServer(context.app)

    async def serve(address: str) -> None:
        await serve_tunnel(server, node.resolve_manager(address), node.get_credentials())

    return build_hooks(serve, context.get(LogPublisher))


FEATURE: Final = NodeFeature(_create)

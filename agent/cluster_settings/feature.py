"""Register the cluster's trust policy and compatibility level."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from functools import partial
from typing import Final

from agent.feature import DaemonContext, NodeContext, NodeFeature
from agent.hooks import Hooks
from agent.link.messages import SessionMessage
from agent.startup.origin import follow_cluster_level
from agent.swarm.write_retrier import WriteRetrier


def build_hooks(
    set_trust_policy: Callable[[bytes], Awaitable[bool]],
    set_compatibility_level: Callable[[str], Awaitable[None]],
    writes: WriteRetrier,
) -> Hooks:
    """Return the hook that applies both. `set_trust_policy` returns whether the disk has it."""
    trust_policy, level = b"", ""

    async def save_trust_policy() -> bool:
        return await set_trust_policy(trust_policy)

    async def save_level() -> bool:
        await set_compatibility_level(level)
        return True

    async def on_settings(message: SessionMessage) -> None:
        nonlocal trust_policy, level
        trust_policy, level = message.trust_policy, message.compatibility_level
        await writes.attempt(save_trust_policy)
        await writes.attempt(save_level)

    return Hooks(on_settings=on_settings)


def _create(context: NodeContext) -> Hooks:
    containers = context.engine.containers
    follow_level = partial(follow_cluster_level, containers.settings)
    return build_hooks(containers.trust.set_swarm_policy, follow_level, context.node.writes)


async def _leave(context: DaemonContext, _node_id: str) -> None:
    await context.engine.containers.trust.set_swarm_policy(b"")


FEATURE: Final = NodeFeature(_create, _leave)

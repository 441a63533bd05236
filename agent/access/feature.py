"""Register the node's copy of the access policy."""

from __future__ import annotations

from functools import partial
from typing import Final

from agent.access.replica import AccessReplica, AccessSync
from agent.feature import DaemonContext, NodeContext, NodeFeature
from agent.hooks import Hooks
from agent.link.link import Link
from agent.link.messages import SessionMessage
from agent.swarm.write_retrier import WriteRetrier
from skep.process.supervisor import Loops


def build_hooks(replica: AccessReplica, writes: WriteRetrier) -> Hooks:
    """Return the hooks that keep the replica current."""
    sync = AccessSync(replica)

    async def on_settings(message: SessionMessage) -> None:
        await sync.set_enabled(is_enabled=message.has_access_policy)
        await writes.attempt(sync.save)

    def start_session(link: Link) -> Loops:
        sync.start_session()  # before any loop of the session can receive a task
        return {"access policy": partial(sync.run, link, writes.schedule)}

    return Hooks(on_settings=on_settings, session_loops=start_session)


def _create(context: NodeContext) -> Hooks:
    return build_hooks(context.get(AccessReplica), context.node.writes)


async def _leave(context: DaemonContext, _node_id: str) -> None:
    await context.get(AccessReplica).set_enabled(is_enabled=False)


FEATURE: Final = NodeFeature(_create, _leave)

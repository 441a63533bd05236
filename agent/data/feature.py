"""Register the node's steps of moves, backups and restores."""

from __future__ import annotations

from functools import partial
from typing import Final

from agent.data import routes
from agent.data.cluster import routes as cluster_routes
from agent.data.copy.core.rsync import SILENCE_TIMEOUT_S
from agent.data.copy.source import CopySource
from agent.data.copy.target import CopyTarget
from agent.data.env import DataEnv
from agent.data.handlers import build_handlers
from agent.data.restic.hooks import recover_hooks
from agent.data.runner import StepRunner
from agent.data.safeguards.space import guard_staging_tasks
from agent.feature import NodeContext, NodeFeature
from agent.hooks import Hooks
from agent.peers.client import PeerDialer
from agent.peers.server import PeerServer
from skep.process.tasks import wait_forever


def _create(context: NodeContext) -> Hooks:
    env = DataEnv(context.engine.containers)
    dialer = PeerDialer(lambda: context.node.certificates.credentials, SILENCE_TIMEOUT_S)
    source = CopySource(env, context.get(PeerServer))
    handlers = build_handlers(source, CopyTarget(dialer))
    context.app.state.step_runner = context.add(StepRunner(env, handlers))

    async def recover() -> None:
        await recover_hooks(env)
        await wait_forever()

    return Hooks(
        loops={"backup recovery": recover, "disk reserve": partial(guard_staging_tasks, env)}
    )


FEATURE: Final = NodeFeature(_create, routers=(routes.router, cluster_routes.router))

"""Register the node's cluster volumes."""

from __future__ import annotations

import asyncio
from functools import partial
from pathlib import Path
from typing import Final

import structlog
from msgspec.structs import replace

from agent.feature import DaemonContext, NodeContext, NodeFeature
from agent.hooks import Hooks
from agent.volumes import node_volumes, plugins
from agent.volumes.node_volumes import NodeVolumes
from engine.containers.record import ContainerRecord
from engine.wiring import Engine
from skep.api.errors import SkepError
from skep.api.types.cluster_volumes import NODE_CAPABILITY
from skep.api.types.nodes import NodeDescription

log = structlog.get_logger(__name__)


def build_hooks(volumes: NodeVolumes) -> Hooks:
    """Return the hooks that mount the volumes that the managers publish to this node."""

    async def describe(description: NodeDescription) -> NodeDescription:
        return replace(description, CSIInfo=await volumes.describe())

    return Hooks(
        loops={"volume mounts": volumes.run},
        session_loops=lambda link: {"cluster volumes": partial(volumes.use_session, link)},
        describe=describe,
    )


def _create(context: NodeContext) -> Hooks:
    engine, clock = context.engine, context.clock
    has_records = _get_records_dir(engine).exists()
    volumes = NodeVolumes(
        _create_plugins(engine),
        partial(node_volumes.list_volume_consumers, engine.containers.store),
        clock,
        lambda: has_records or bool(_list_csi_plugins(engine)),
    )

    def check_start(record: ContainerRecord) -> None:
        if authorized_tasks := volumes.get_authorized_tasks():
            node_volumes.check_start(engine.containers.store, authorized_tasks, record)

    engine.containers.start_checks["cluster volumes"] = check_start
    return build_hooks(context.add(volumes))


async def _leave(context: DaemonContext, _node_id: str) -> None:
    engine = context.engine
    if not _list_csi_plugins(engine):
        return
    node_plugins = _create_plugins(engine)

    async def unmount(publication_id: str) -> None:
        try:
            await node_plugins.unmount(publication_id)
        except SkepError as error:
            log.warning("swarm.not_removed", error=error.message, publication=publication_id)

    await asyncio.gather(*map(unmount, await node_plugins.restore()))


def _create_plugins(engine: Engine) -> plugins.CsiNodePlugins:
    list_names = partial(_list_csi_plugins, engine)
    return plugins.CsiNodePlugins(engine.plugins, list_names, _get_records_dir(engine))


def _list_csi_plugins(engine: Engine) -> list[str]:
    records = env.store.all() if (env := engine.plugins.loaded_env) else ()
    return [r.name for r in records if r.is_enabled and NODE_CAPABILITY in r.capabilities]


def _get_records_dir(engine: Engine) -> Path:
    return engine.containers.settings.current.data_root / "cluster-volumes"


FEATURE: Final = NodeFeature(_create, _leave)

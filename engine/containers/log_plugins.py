"""Connect containers to log driver plugins."""

from __future__ import annotations

from engine.containers.env import ContainersEnv
from engine.containers.record import ContainerRecord
from engine.plugins.logs.core.protocol import LoggerInfo
from engine.plugins.logs.driver import CAPABILITY, PluginDestination, supports_read_logs
from engine.ports.plugins import PluginNotFound, Plugins
from skep.api.errors import InvalidArgument
from skep.process.times import to_api_time


async def check_plugin(env: ContainersEnv, name: str) -> None:
    """Require an enabled log plugin. Errors: InvalidArgument, PluginUnavailable."""
    try:
        await _get_plugins(env, name).get(name, CAPABILITY)
    except PluginNotFound as error:
        # Not 404: clients would conclude that the image is missing, and pull it.
        raise InvalidArgument(f"error looking up logging plugin {name}: {error.message}") from error


async def is_plugin_readable(env: ContainersEnv, name: str) -> bool:
    """Return whether a plugin supports `docker logs`. Errors: as `check_plugin`."""
    await check_plugin(env, name)
    return await supports_read_logs(_get_plugins(env, name), name)


def create_destination(env: ContainersEnv, record: ContainerRecord) -> PluginDestination:
    """Return the destination of a container's log. Secrets are not passed to the plugin."""
    config = record.host_config.LogConfig
    info = LoggerInfo(
        Config=config.Config or {},
        ContainerID=record.id,
        ContainerName=f"/{record.name}",
        ContainerEntrypoint=record.path,
        ContainerArgs=record.args,
        ContainerImageID=record.image_id,
        ContainerImageName=record.image_ref,
        ContainerCreated=to_api_time(record.created_ns),
        ContainerEnv=record.config.Env or [],
        ContainerLabels=record.config.Labels or {},
    )
    plugins, exec_root = _get_plugins(env, config.Type), env.settings.current.exec_root
    return PluginDestination(plugins, config.Type, info, exec_root, env.clock)


def _get_plugins(env: ContainersEnv, name: str) -> Plugins:
    if env.plugins is None:
        raise PluginNotFound(name)
    return env.plugins

"""Start and stop the log stream of a container in a plugin.

A FIFO's name starts with the container's ID, and the FIFO exists until `StopLogging` is called.
A restarted daemon therefore finds the streams that its predecessor left open.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from pathlib import Path

import structlog

from engine.logs.core.log_drivers import LineEncoder
from engine.logs.core.log_source import LogSource
from engine.logs.ports import LogConnection
from engine.plugins.logs.core.protocol import LoggerInfo, LoggerResponse, encode_entry
from engine.plugins.logs.fifo import FifoConnection
from engine.ports.plugins import Plugin, PluginNotFound, PluginRefused, Plugins
from skep.api.errors import SkepError, Unavailable
from skep.api.http.bodies import build_json_decoder
from skep.api.ids import new_id, short_id
from skep.process.clock import Clock
from skep.process.tasks import finish_in_thread

log = structlog.get_logger(__name__)

CAPABILITY = "LogDriver"

_FIFO_DIRECTORY = Path("/run/docker/logging")
_STOP_TIMEOUT_S = 5.0
_decode: Callable[[bytes], LoggerResponse] = build_json_decoder(LoggerResponse)


class PluginDestination:
    """Implements `LogDestination` for one container."""

    def __init__(
        self, plugins: Plugins, name: str, info: LoggerInfo, exec_root: Path, clock: Clock
    ) -> None:
        self._plugins = plugins
        self._name = name
        self._info = info
        self._exec_root = exec_root
        self._clock = clock
        self._consumer = f"container {short_id(info.ContainerID)}"

    def create_encoder(self, source: LogSource) -> LineEncoder:
        """Return an encoder that converts log lines to protobuf entries."""
        return partial(encode_entry, source)

    def acquire(self) -> None:
        """Mark the plugin as in use, so that it cannot be disabled."""
        self._plugins.acquire(self._name, self._consumer)

    async def connect(self) -> LogConnection:
        """Stop the container's earlier streams, and start a new one. Errors: Unavailable."""
        try:
            plugin = await self._plugins.get(self._name, CAPABILITY)
            await self._stop_streams(plugin)
            return await self._start_stream(plugin)
        except SkepError as error:
            raise Unavailable(error.message) from error
        except OSError as error:
            raise Unavailable(f"plugin {self._name}: cannot create its FIFO: {error}") from error

    async def release(self) -> None:
        """Stop the container's streams, and undo `acquire`."""
        try:
            with suppress(PluginNotFound):
                await self._stop_streams(await self._plugins.get(self._name, CAPABILITY))
        except (SkepError, OSError) as error:
            log.warning("log.not_stopped", container_id=self._info.ContainerID, reason=str(error))
        finally:
            self._plugins.release(self._name, self._consumer)

    async def _start_stream(self, plugin: Plugin) -> FifoConnection:
        plugin_dir, host_dir = await asyncio.to_thread(self._resolve_fifo_dirs, plugin)
        name = f"{self._info.ContainerID}-{short_id(new_id())}"
        connection = FifoConnection(plugin.name, self._clock)
        try:
            await finish_in_thread(connection.create, host_dir / name)
            request = {"File": str(plugin_dir / name), "Info": self._info}
            await plugin.call("LogDriver.StartLogging", request, _decode)
        except BaseException as error:
            connection.close()
            if isinstance(error, PluginRefused):  # after other errors, the stream may have started
                await finish_in_thread((host_dir / name).unlink, missing_ok=True)
            raise
        return connection

    async def _stop_streams(self, plugin: Plugin) -> None:
        plugin_dir, host_dir = await asyncio.to_thread(self._resolve_fifo_dirs, plugin)
        for path in await asyncio.to_thread(
            lambda: [*host_dir.glob(f"{self._info.ContainerID}-*")]
        ):
            request = {"File": str(plugin_dir / path.name)}
            try:
                with suppress(PluginRefused):  # a restarted plugin does not know the stream
                    await plugin.call(
                        "LogDriver.StopLogging", request, _decode, timeout_s=_STOP_TIMEOUT_S
                    )
            finally:
                await finish_in_thread(path.unlink, missing_ok=True)

    def _resolve_fifo_dirs(self, plugin: Plugin) -> tuple[Path, Path]:
        """Return the FIFO directory's path inside the plugin and its path on the host."""
        host_dir = plugin.host_path(str(_FIFO_DIRECTORY))
        if host_dir != _FIFO_DIRECTORY:
            return _FIFO_DIRECTORY, host_dir
        # Legacy plugins run on the host, where Docker owns /run/docker, so use our exec root.
        return self._exec_root / "logging", self._exec_root / "logging"


async def supports_read_logs(plugins: Plugins, name: str) -> bool:
    """Return whether a plugin supports `docker logs`. Errors: PluginNotFound, PluginUnavailable."""
    plugin = await plugins.get(name, CAPABILITY)
    try:
        return (await plugin.call("LogDriver.Capabilities", {}, _decode)).Cap.ReadLogs
    except PluginRefused:  # the method is optional
        return False

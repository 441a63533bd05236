"""Look up the plugins of this node, and activate legacy plugins."""

from __future__ import annotations

import asyncio
import builtins
import math
from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Final

import structlog

from engine.plugins import supervise
from engine.plugins.env import PluginsEnv
from engine.plugins.remote import RemotePlugin
from engine.ports.plugins import Plugin
from skep.api.errors import SkepError
from skep.api.plugins import discovery
from skep.api.plugins.client import PluginClient
from skep.api.plugins.discovery import PluginDirectories, PluginError
from skep.process.tasks import run_to_completion

log = structlog.get_logger(__name__)

_HANDSHAKE_TIMEOUT_S: Final = 10.0
_PROBE_TIMEOUT_S: Final = 2.0
_HUNG_RETRY_S: Final = 30.0


class PluginCatalog:
    """Finds managed and legacy plugins by name, and tracks their users. Implements `Plugins`."""

    def __init__(self, exec_root: Path, directories: PluginDirectories | None = None) -> None:
        self._directories = directories or PluginDirectories(exec_root=exec_root)
        self._legacy = LegacyPlugins(self._directories)
        self._create_env: Callable[[], PluginsEnv] | None = None
        self._env: PluginsEnv | None = None
        self._env_lock = asyncio.Lock()
        self._consumers: set[tuple[str, str]] = set()
        self._subscribers: builtins.list[Callable[[], None]] = []

    async def restore(self, data_root: Path, create_env: Callable[[], PluginsEnv]) -> None:
        """Start the managed plugins, if there are any. `create_env` runs in a thread."""
        self._create_env = create_env
        if await asyncio.to_thread(any, (data_root / "plugins").glob("*/*")):
            try:
                await self.load_env()
            except SkepError as error:  # containers without plugins must still run
                log.warning("plugins.not_restored", reason=error.message)

    async def load_env(self) -> PluginsEnv:
        """Return the managed plugins' environment, creating and restoring it on first use."""
        async with self._env_lock:
            if self._env is not None:
                return self._env
            return await run_to_completion(self._restore_env())

    @property
    def loaded_env(self) -> PluginsEnv | None:
        """The cached result of `load_env`. None means that no managed plugin is installed."""
        return self._env

    async def close(self) -> None:
        """Stop supervising the managed plugins. Call it after the containers have stopped."""
        if self._env is not None:
            await supervise.shut_down(self._env)

    async def get(self, name: str, capability: str) -> Plugin:
        """Return a plugin; see `Plugins.get`."""
        if self._env is not None and (record := self._env.store.find(name)):
            return self._env.store.get_client(record, capability)
        return await self._legacy.get(name, capability)

    async def list(self, capability: str) -> builtins.list[Plugin]:
        """Return the plugins with a capability; see `Plugins.list`."""
        names = (await self.list_names()).get(capability.lower(), [])
        return [await self.get(name, capability) for name in names]

    async def list_names(self) -> dict[str, builtins.list[str]]:
        """Return the names of the usable plugins, keyed by lowercase capability."""
        files = await asyncio.to_thread(discovery.list_legacy_plugins, self._directories)
        plugins = await self._legacy.probe(files) if files else {}
        for record in self._env.store.all() if self._env else ():
            for alias in record.aliases:
                plugins.pop(alias, None)
            if record.is_enabled:
                plugins[record.name] = frozenset(record.capabilities)
        names: dict[str, builtins.list[str]] = {}
        for name in sorted(plugins):
            for capability in plugins[name]:
                names.setdefault(capability, []).append(name)
        return names

    def acquire(self, name: str, consumer: str) -> None:
        """Record that a volume, network or container needs a plugin."""
        self._consumers.add((name, consumer))

    def release(self, name: str, consumer: str) -> None:
        """Undo `acquire`."""
        self._consumers.discard((name, consumer))

    def list_consumers(self, names: Collection[str]) -> builtins.list[str]:
        """Return the objects that have acquired a plugin under any of these names."""
        return sorted({consumer for name, consumer in self._consumers if name in names})

    def subscribe(self, callback: Callable[[], None]) -> None:
        """Register a callback that runs whenever a managed plugin changes."""
        self._subscribers.append(callback)

    def notify(self) -> None:
        """Call the subscribers."""
        for callback in self._subscribers:
            callback()

    async def _restore_env(self) -> PluginsEnv:
        assert self._create_env is not None
        env = await asyncio.to_thread(self._create_env)
        await supervise.restore(env)
        self._env = env
        return env


@dataclass(frozen=True, slots=True)
class _Handshake:
    """A cached handshake result, valid until the plugin's file changes or until `expires_s`."""

    changed_ns: int = 0
    expires_s: float = 0
    capabilities: frozenset[str] = frozenset()
    socket_path: str = ""


class LegacyPlugins:
    """The plugins that run on the host, outside the daemon's control."""

    def __init__(self, directories: PluginDirectories) -> None:
        self._directories = directories
        self._clients: dict[tuple[str, str], Plugin] = {}
        self._handshakes: dict[str, _Handshake] = {}

    async def get(self, name: str, capability: str) -> Plugin:
        """Return a plugin, even if it has gone away since its activation; see `Plugins.get`."""
        key = name, capability.lower()
        if key not in self._clients:
            handshake = self._handshakes.get(name, _Handshake())
            plugin = RemotePlugin(name, capability, self._directories, handshake.socket_path)
            if capability.lower() not in handshake.capabilities:
                await plugin.activate(_HANDSHAKE_TIMEOUT_S)
            self._clients.setdefault(key, plugin)
        return self._clients[key]

    async def probe(self, files: Mapping[str, int]) -> dict[str, frozenset[str]]:
        """Return the lowercase capabilities of each plugin, by name.

        `files` is the result of `list_legacy_plugins`: the change time of each plugin's file.
        """
        await asyncio.gather(*(self._refresh(*file) for file in files.items()))
        return {name: self._handshakes[name].capabilities for name in files}

    async def _refresh(self, name: str, changed_ns: int) -> None:
        now_s = asyncio.get_running_loop().time
        cached_handshake = self._handshakes.get(name, _Handshake())
        if cached_handshake.changed_ns == changed_ns and now_s() < cached_handshake.expires_s:
            return
        try:
            async with asyncio.timeout(_PROBE_TIMEOUT_S):
                capabilities, socket_path = await PluginClient(name, "", self._directories).probe()
            self._handshakes[name] = _Handshake(changed_ns, math.inf, capabilities, socket_path)
        except (PluginError, TimeoutError) as error:
            if cached_handshake.changed_ns != changed_ns:
                log.warning("plugin.not_activated", plugin=name, reason=str(error) or "timed out")
            # Cache timeouts, so that a hung plugin does not slow down every listing.
            expires_s = now_s() + _HUNG_RETRY_S if isinstance(error, TimeoutError) else 0
            known = cached_handshake.capabilities | {
                kind for other, kind in self._clients if other == name
            }
            self._handshakes[name] = _Handshake(
                changed_ns, expires_s, known, cached_handshake.socket_path
            )

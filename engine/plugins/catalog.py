"""Look up the plugins of this node."""

from __future__ import annotations

import asyncio
import builtins
from collections.abc import Callable, Collection
from pathlib import Path

import structlog

from engine.plugins import legacy, supervise
from engine.plugins.env import PluginsEnv
from engine.ports.plugins import Plugin
from skep.api.errors import SkepError
from skep.api.plugins import discovery
from skep.process.tasks import run_to_completion

log = structlog.get_logger(__name__)


class PluginCatalog:
    """Implements `Plugins`."""

    def __init__(
        self, exec_root: Path, directories: discovery.PluginDirectories | None = None
    ) -> None:
        self._exec_root = exec_root
        self._directories = directories
        self._legacy: legacy.LegacyPlugins | None = None
        self._create_env: Callable[[], PluginsEnv] | None = None
        self._env: PluginsEnv | None = None
        self._env_lock = asyncio.Lock()
        self._users: set[tuple[str, str]] = set()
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
        """Return the environment of the operations on managed plugins."""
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
        return await (await self._load_legacy()).get(name, capability)

    async def list(self, capability: str) -> builtins.list[Plugin]:
        """Return the plugins with a capability; see `Plugins.list`."""
        names = (await self.list_names()).get(capability.lower(), [])
        return [await self.get(name, capability) for name in names]

    async def list_names(self) -> dict[str, builtins.list[str]]:
        """Return the names of the usable plugins, by their capability in lower case."""
        files = await asyncio.to_thread(discovery.list_legacy_plugins, self._get_directories())
        plugins = await (await self._load_legacy()).probe(files) if files else {}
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

    def acquire(self, name: str, user: str) -> None:
        """Record that `user` needs a plugin."""
        self._users.add((name, user))

    def release(self, name: str, user: str) -> None:
        """Undo `acquire`."""
        self._users.discard((name, user))

    def list_users(self, names: Collection[str]) -> builtins.list[str]:
        """Return the users that have acquired one of these names."""
        return sorted({user for name, user in self._users if name in names})

    def subscribe(self, callback: Callable[[], None]) -> None:
        """Call a function after each change of a managed plugin."""
        self._subscribers.append(callback)

    def notify(self) -> None:
        """Call the subscribers."""
        for callback in self._subscribers:
            callback()

    def _get_directories(self) -> discovery.PluginDirectories:
        return self._directories or discovery.PluginDirectories(exec_root=self._exec_root)

    async def _load_legacy(self) -> legacy.LegacyPlugins:
        self._legacy = self._legacy or legacy.LegacyPlugins(self._get_directories())
        return self._legacy

    async def _restore_env(self) -> PluginsEnv:
        assert self._create_env is not None
        env = await asyncio.to_thread(self._create_env)
        await supervise.restore(env)
        self._env = env
        return env

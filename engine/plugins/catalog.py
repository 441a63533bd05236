"""Look up the plugins of this node. A daemon without plugins imports only this module."""

from __future__ import annotations

import asyncio
import builtins
from pathlib import Path
from typing import Final

from engine.ports.plugins import Plugin, PluginNotFound, PluginUnavailable
from process.lazy_imports import lazy_imports, load

with lazy_imports():
    from api.plugins import discovery
    from engine.plugins import remote

_HANDSHAKE_TIMEOUT_S: Final = 10.0
_LIST_TIMEOUT_S: Final = 2.0


class PluginCatalog:
    """Implements `Plugins`."""

    def __init__(self, exec_root: Path) -> None:
        self._exec_root = exec_root
        self._legacy: dict[tuple[str, str], Plugin] = {}
        self._users: set[tuple[str, str]] = set()

    async def get(self, name: str, capability: str) -> Plugin:
        """Return a plugin; see `Plugins.get`."""
        return await self._get_legacy(name, capability, _HANDSHAKE_TIMEOUT_S)

    async def list(self, capability: str) -> builtins.list[Plugin]:
        """Return the plugins with a capability; see `Plugins.list`."""
        directories = discovery.PluginDirectories(exec_root=self._exec_root)
        names = await asyncio.to_thread(discovery.list_legacy_plugins, directories)
        plugins = await asyncio.gather(*(self._probe(name, capability) for name in names))
        return [plugin for plugin in plugins if plugin is not None]

    def acquire(self, name: str, user: str) -> None:
        """Record that `user` needs a plugin."""
        self._users.add((name, user))

    def release(self, name: str, user: str) -> None:
        """Undo `acquire`."""
        self._users.discard((name, user))

    async def _probe(self, name: str, capability: str) -> Plugin | None:
        try:
            return await self._get_legacy(name, capability, _LIST_TIMEOUT_S)
        except (PluginNotFound, PluginUnavailable):
            return None

    async def _get_legacy(self, name: str, capability: str, timeout_s: float) -> Plugin:
        key = name, capability.lower()
        if key not in self._legacy:
            await load(remote)
            directories = discovery.PluginDirectories(exec_root=self._exec_root)
            plugin = remote.RemotePlugin(name, capability, directories)
            await plugin.activate(timeout_s)
            self._legacy.setdefault(key, plugin)
        return self._legacy[key]

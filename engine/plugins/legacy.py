"""Activate legacy plugins, and cache their capabilities."""

from __future__ import annotations

import asyncio
import math
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final

import structlog

from engine.plugins.remote import RemotePlugin
from engine.ports.plugins import Plugin
from skep.api.plugins.client import PluginClient
from skep.api.plugins.discovery import PluginDirectories, PluginError

log = structlog.get_logger(__name__)

_HANDSHAKE_TIMEOUT_S: Final = 10.0
_PROBE_TIMEOUT_S: Final = 2.0
_HUNG_RETRY_S: Final = 30.0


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
        """Return the capabilities of the plugins from `list_legacy_plugins`, in lower case."""
        await asyncio.gather(*(self._refresh(*file) for file in files.items()))
        return {name: self._handshakes[name].capabilities for name in files}

    async def _refresh(self, name: str, changed_ns: int) -> None:
        now_s = asyncio.get_running_loop().time
        last = self._handshakes.get(name, _Handshake())
        if last.changed_ns == changed_ns and now_s() < last.expires_s:
            return
        try:
            async with asyncio.timeout(_PROBE_TIMEOUT_S):
                capabilities, socket_path = await PluginClient(name, "", self._directories).probe()
            self._handshakes[name] = _Handshake(changed_ns, math.inf, capabilities, socket_path)
        except (PluginError, TimeoutError) as error:
            if last.changed_ns != changed_ns:
                log.warning("plugin.not_activated", plugin=name, reason=str(error) or "timed out")
            # Cache timeouts, so that a hung plugin does not slow down every listing.
            expires_s = now_s() + _HUNG_RETRY_S if isinstance(error, TimeoutError) else 0
            known = last.capabilities | {kind for other, kind in self._clients if other == name}
            self._handshakes[name] = _Handshake(changed_ns, expires_s, known, last.socket_path)

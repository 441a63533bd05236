"""The client that drivers use to call a plugin. Its errors include the plugin's name."""

from __future__ import annotations

from collections.abc import AsyncGenerator, Callable, Iterator
from contextlib import aclosing, contextmanager
from pathlib import Path
from typing import Final, TypeVar

from engine.ports.plugins import (
    CALL_TIMEOUT_S,
    PluginMethodMissing,
    PluginNotFound,
    PluginRefused,
    PluginUnavailable,
)
from skep.api.plugins.client import CallRefused, NoSuchMethod, PluginClient
from skep.api.plugins.discovery import NoSuchPlugin, PluginDirectories, PluginError

T = TypeVar("T")

_MAX_RESPONSE_BYTES: Final = 8 << 20  # enough to list tens of thousands of volumes


class RemotePlugin:
    """Implements `Plugin`. `translate_path` maps a path inside the plugin to a host path."""

    def __init__(
        self,
        name: str,
        capability: str,
        directories: PluginDirectories,
        socket_path: str = "",
        translate_path: Callable[[str], Path] = Path,
    ) -> None:
        self.name = name
        self.socket_path = socket_path
        self._translate_path = translate_path
        self._client = PluginClient(
            name, capability, directories, max_response_bytes=_MAX_RESPONSE_BYTES
        )

    async def activate(self, timeout_s: float) -> None:
        """Find the plugin and check its capability. Errors: PluginNotFound, PluginUnavailable."""
        with self._translate_errors("Plugin.Activate"):
            try:
                self.socket_path = await self._client.activate(timeout_s)
            except NoSuchPlugin as error:
                reason = error.message.removeprefix("plugin not found: ")
                raise PluginNotFound(self.name, reason) from error

    async def call(
        self,
        method: str,
        request: object,
        decode: Callable[[bytes], T],
        *,
        timeout_s: float = CALL_TIMEOUT_S,
    ) -> T:
        """Call a method; see `Plugin.call`."""
        with self._translate_errors(method):
            return await self._client.call(method, request, decode, timeout_s)

    async def stream(self, method: str, request: object) -> AsyncGenerator[bytes]:
        """Yield the response of a method; see `Plugin.stream`."""
        with self._translate_errors(method):
            async with aclosing(self._client.stream(method, request)) as chunks:
                async for chunk in chunks:
                    yield chunk

    def host_path(self, path_in_plugin: str) -> Path:
        """Translate a path inside the plugin to a host path; see `Plugin.host_path`."""
        subject = f"path {path_in_plugin[:200]!r}"
        if not path_in_plugin.startswith("/") or "\0" in path_in_plugin:
            raise PluginUnavailable(self.name, subject, "not an absolute path")
        try:
            return self._translate_path(path_in_plugin)
        except OSError as error:
            raise PluginUnavailable(self.name, subject, str(error.strerror)) from error

    @contextmanager
    def _translate_errors(self, method: str) -> Iterator[None]:
        try:
            yield
        except CallRefused as error:
            raise PluginRefused(self.name, method, error.message) from error
        except NoSuchMethod as error:
            raise PluginMethodMissing(self.name, method, error.message) from error
        except PluginError as error:
            raise PluginUnavailable(self.name, method, error.message) from error

"""The interface through which volume, network and log drivers use Docker plugins."""

from __future__ import annotations

import builtins
from collections.abc import AsyncGenerator, Callable
from pathlib import Path
from typing import Final, Protocol, TypeVar

from skep.api.errors import Internal, NotFound, Unavailable

T = TypeVar("T")

CALL_TIMEOUT_S: Final = 30.0


class PluginNotFound(NotFound):
    """No enabled plugin has this name and capability. The condition may be temporary."""

    def __init__(self, name: str, reason: str = "") -> None:
        super().__init__(f'plugin "{name}" not found' + (f": {reason}" if reason else ""))


class PluginUnavailable(Unavailable):
    """A plugin is down, hangs or has sent an invalid response. The call may have taken effect."""

    def __init__(self, name: str, method: str, reason: str) -> None:
        super().__init__(f"plugin {name}: {method}: {reason}")
        self.reason = reason


class PluginRefused(Internal):
    """A plugin returned an error; `reason` is its message."""

    def __init__(self, name: str, method: str, reason: str) -> None:
        super().__init__(f"plugin {name}: {method}: {reason}")
        self.reason = reason


class PluginMethodMissing(PluginRefused):
    """A plugin returned a bare 404, which is allowed for optional methods."""


class Plugin(Protocol):
    """One plugin. The object stays valid when the plugin restarts."""

    @property
    def name(self) -> str:
        """The canonical name, as stored in records. For a managed plugin it includes the tag."""

    @property
    def socket_path(self) -> str:
        """The plugin's unix socket on the host; "" if it listens on TCP."""

    async def call(
        self,
        method: str,
        request: object,
        decode: Callable[[bytes], T],
        *,
        timeout_s: float = CALL_TIMEOUT_S,
    ) -> T:
        """Call a method, such as `VolumeDriver.Mount`; `decode` is from `build_json_decoder`.

        Errors:  PluginRefused, PluginUnavailable.
        """

    def stream(self, method: str, request: object) -> AsyncGenerator[bytes]:
        """Yield a method's response in chunks. The timeout applies only to the response headers.

        Errors:  PluginRefused, PluginUnavailable.
        """

    def host_path(self, path_in_plugin: str) -> Path:
        """Translate a path inside the plugin, whether it exists or not, to a host path.

        Resolving symlinks may block. Managed plugins' paths map to the propagated mount or rootfs.
        Errors:  PluginUnavailable if the path is invalid.
        """


class Plugins(Protocol):
    """The plugins of this node. Capabilities, such as `VolumeDriver`, are case-insensitive."""

    async def get(self, name: str, capability: str) -> Plugin:
        """Return the managed plugin of this name (`:latest` is implied), or else the legacy one.

        Errors:  PluginNotFound; PluginUnavailable if a legacy plugin's first handshake fails.
        """

    async def list(self, capability: str) -> builtins.list[Plugin]:
        """Return the plugins with a capability, omitting legacy plugins that never responded."""

    def acquire(self, name: str, consumer: str) -> None:
        """Record that `consumer`, such as "volume data", needs a plugin, even an unavailable one.

        Disabling or removing the plugin then requires `force`. Repeat the call at daemon startup.
        """

    def release(self, name: str, consumer: str) -> None:
        """Undo any number of `acquire` calls with the same arguments."""

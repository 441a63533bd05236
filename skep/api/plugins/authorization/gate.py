"""Put the configured authorization plugins in front of a daemon. Without any, nothing is loaded."""

from __future__ import annotations

from collections.abc import Awaitable, Callable

from starlette.types import ASGIApp, Receive, Scope, Send

from skep.api.access.control import AccessControl
from skep.api.access.identity import AccessSource
from skep.api.plugins.authorization.chain import PluginChain
from skep.api.plugins.discovery import PluginDirectories


class PluginGate:
    """ASGI middleware. It must run before the forwarders, so that plugins see all requests.

    get_names: returns the plugins' names, which a reload of the settings may change.
    """

    def __init__(
        self,
        app: ASGIApp,
        get_names: Callable[[], tuple[str, ...]],
        access: AccessControl,
        users: AccessSource,
        directories: PluginDirectories | None = None,
    ) -> None:
        self._app = app
        self._get_names = get_names
        self._access = access
        self._users = users
        self._directories = directories
        self._names: tuple[str, ...] = ()
        self._chain = app

    def __call__(self, scope: Scope, receive: Receive, send: Send) -> Awaitable[None]:
        """Serve one request. Errors: those of `PluginChain`."""
        if (names := self._get_names()) != self._names:
            self._chain, self._names = self._create_chain(names) if names else self._app, names
        return self._chain(scope, receive, send)

    def _create_chain(self, names: tuple[str, ...]) -> ASGIApp:
        directories = self._directories or PluginDirectories()
        return PluginChain(self._app, names, self._access, self._users, directories)

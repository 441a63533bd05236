"""Plugins in memory, whose methods are Python functions."""

import inspect
from pathlib import Path

import msgspec

from engine.ports.plugins import (
    PluginMethodMissing,
    PluginNotFound,
    PluginRefused,
    PluginUnavailable,
)
from skep.api.errors import InvalidArgument


class FakePlugin:
    """Implements `Plugin`.

    `handlers` maps a method to a function, sync or async, from the request's JSON to the
    response's. A response with `Err` is a refusal. The handler of a stream returns its chunks.
    """

    def __init__(self, name, *capabilities, handlers=None, root=Path("/"), socket_path=""):
        self.name = name
        self.capabilities = {capability.lower() for capability in capabilities}
        self.handlers = dict(handlers or {})
        self.root = root
        self.socket_path = socket_path
        self.is_away = False
        self.calls = []

    async def call(self, method, request, decode, *, timeout_s=30):
        response = await self._handle(method, request)
        try:
            return decode(msgspec.json.encode({} if response is None else response))
        except (InvalidArgument, msgspec.MsgspecError):
            raise PluginUnavailable(self.name, method, "not the protocol's JSON") from None

    async def stream(self, method, request):
        for chunk in await self._handle(method, request):
            yield chunk

    def host_path(self, path_in_plugin):
        if not path_in_plugin.startswith("/"):
            raise PluginUnavailable(self.name, f"path {path_in_plugin!r}", "not an absolute path")
        return self.root / path_in_plugin.lstrip("/")

    async def _handle(self, method, request):
        if self.is_away:
            raise PluginUnavailable(self.name, method, "cannot reach the plugin")
        body = msgspec.json.decode(msgspec.json.encode(request))
        self.calls.append((method, body))
        if method not in self.handlers:
            raise PluginMethodMissing(self.name, method, "status 404")
        response = self.handlers[method](body)
        if inspect.isawaitable(response):
            response = await response
        if isinstance(response, dict) and response.get("Err"):
            raise PluginRefused(self.name, method, response["Err"])
        return response


class FakePlugins:
    """Implements `Plugins`. `users` holds pairs of a plugin's name and a user."""

    def __init__(self, *plugins):
        self.plugins = {plugin.name: plugin for plugin in plugins}
        self.users = set()

    def add(self, plugin):
        self.plugins[plugin.name] = plugin
        return plugin

    async def get(self, name, capability):
        plugin = self.plugins.get(f"{name}:latest") or self.plugins.get(name)
        if plugin is None or capability.lower() not in plugin.capabilities:
            raise PluginNotFound(name)
        return plugin

    async def list(self, capability):
        return [p for p in self.plugins.values() if capability.lower() in p.capabilities]

    def acquire(self, name, user):
        self.users.add((name, user))

    def release(self, name, user):
        self.users.discard((name, user))

"""Send one call to a network or IPAM plugin."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from functools import cache
from typing import TypeVar

from engine.plugins.networks.core.protocol import PluginCall, PluginResponse
from engine.ports.plugins import PluginRefused, Plugins, PluginUnavailable
from skep.api.http.bodies import build_json_decoder
from skep.process.printable import sanitize_line

R = TypeVar("R", bound=PluginResponse)

_get_decoder = cache(build_json_decoder)


async def send(plugins: Plugins, call: PluginCall, response_type: type[R]) -> R:
    """Call a plugin and return its response.

    Errors:  PluginNotFound, PluginRefused, PluginUnavailable.
    """
    plugin = await plugins.get(call.plugin, call.capability)
    response: R = await plugin.call(call.path, call.request, _get_decoder(response_type))
    if response.Error:
        raise PluginRefused(call.plugin, call.path, sanitize_line(response.Error))
    return response


@contextmanager
def check_response(call: PluginCall) -> Iterator[None]:
    """Convert a ValueError raised while parsing a response into PluginUnavailable."""
    try:
        yield
    except ValueError as error:
        reason = f"invalid response: {sanitize_line(str(error))}"
        raise PluginUnavailable(call.plugin, call.path, reason) from None

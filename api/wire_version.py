"""The version of the API's types that managers and nodes exchange.

VERSION is the newest version that this release reads. A version only adds fields with a default. So
a value is sent in the oldest version that can represent it, and older nodes accept every value that
uses no new field. A node advertises its version among its plugins, a field that managers of every
release store. Tasks that need a newer version are scheduled on other nodes.
"""

from __future__ import annotations

from typing import Any, Final

from msgspec import Struct

from api.additions import version_needed
from api.types.nodes import NodeDescription, PluginDescription

VERSION: Final = 1

ADDED: Final[dict[type[Struct], dict[str, int]]] = {}
"""The fields added after version 1, by Struct, with the version that introduced them."""

_PLUGIN_TYPE: Final = "Skep"
_PLUGIN_NAME: Final = "tasks.v"


def required_version(value: Any) -> int:
    """Return the oldest version that can represent a value."""
    return version_needed(value, ADDED) if ADDED else 1


def version_plugins(version: int = VERSION) -> list[PluginDescription]:
    """Return the plugin entries that advertise a version; version 1 has none."""
    return [
        PluginDescription(_PLUGIN_TYPE, f"{_PLUGIN_NAME}{number}")
        for number in range(2, version + 1)
    ]


def supported_version(node: NodeDescription) -> int:
    """Return the newest version that a node reads."""
    return 1 + sum(plugin.Type == _PLUGIN_TYPE for plugin in node.Engine.Plugins)

"""The version of the API's types in which managers and nodes speak to one another.

VERSION is the newest one that this release reads. A version only adds fields with a default. So a
value goes out in the oldest version that holds all of it, and older readers take whatever uses
nothing new. A node names what it reads in its description, among its plugins, where managers of any
release keep it; tasks that need more go to other nodes.
"""

from __future__ import annotations

from typing import Any, Final

from msgspec import Struct

from api.additions import version_needed
from api.types.nodes import NodeDescription, PluginDescription

VERSION: Final = 1

ADDED: Final[dict[type[Struct], dict[str, int]]] = {}
"""By Struct: fields that came after version 1, and the version of each."""

_PLUGIN_TYPE: Final = "Skep"
_PLUGIN_NAME: Final = "tasks.v"


def required_version(value: Any) -> int:
    """Return the oldest version that holds all of a value."""
    return version_needed(value, ADDED) if ADDED else 1


def version_plugins(version: int = VERSION) -> list[PluginDescription]:
    """Return how a node that reads a version names it; nothing for the first one."""
    return [
        PluginDescription(_PLUGIN_TYPE, f"{_PLUGIN_NAME}{number}")
        for number in range(2, version + 1)
    ]


def supported_version(node: NodeDescription) -> int:
    """Return the newest version that a node reads."""
    return 1 + sum(plugin.Type == _PLUGIN_TYPE for plugin in node.Engine.Plugins)

"""Detect standalone managers, which have no container engine.

The node of such a manager cannot run tasks, and stays drained. It reports a marker in its plugin
list, because managers of all releases store that field.
"""

from __future__ import annotations

from typing import Final

from skep.api.types.nodes import NodeDescription, PluginDescription

NO_ENGINE: Final = PluginDescription("Engine", "none")


def has_engine(node: NodeDescription) -> bool:
    """Return whether a node can run tasks."""
    return NO_ENGINE not in node.Engine.Plugins

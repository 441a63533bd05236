"""Versioning of the API types that managers and nodes exchange, for mixed-version clusters.

VERSION is the newest version that this release supports. A new version only adds fields with
defaults, or task labels (labels/tasks.py). Each value is sent in the oldest version that can
represent it, so older nodes accept all values that use no new field. A node advertises its version
in its plugin list, because managers of all releases store that field. The scheduler places a task
only on nodes that support its version.
"""

from __future__ import annotations

from typing import Any, Final

from msgspec import Struct

from skep.api.additions import compute_min_version
from skep.api.types.assignments import AssignedSecret, AssignedTask
from skep.api.types.cluster_networks import ClusterNetwork
from skep.api.types.nodes import NodeDescription, PluginDescription
from skep.api.types.tasks import TaskStatus

VERSION: Final = 3

ADDED_FIELDS: Final[dict[type[Struct], dict[str, int]]] = {
    AssignedSecret: {"LeaseLabels": 2},
    AssignedTask: {"ReloadNumber": 2, "Owner": 1, "Confinement": 1},
    ClusterNetwork: {"Owner": 1},
    TaskStatus: {"Reload": 2, "UnnamedVolumes": 1},
}
"""The fields added after version 1, by Struct, with the oldest version that may receive them.

That is 1 for the fields of access control: older nodes enforce no policy, and ignore them.
A node reports `UnnamedVolumes` only if a manager has asked for them.
"""

_PLUGIN_TYPE: Final = "Skep"
_PLUGIN_NAME: Final = "tasks.v"


def required_version(value: Any) -> int:
    """Return the oldest version that can represent a value."""
    return compute_min_version(value, ADDED_FIELDS)


def version_plugins(version: int = VERSION) -> list[PluginDescription]:
    """Return the plugin entries that advertise a version; version 1 has none."""
    return [
        PluginDescription(_PLUGIN_TYPE, f"{_PLUGIN_NAME}{number}")
        for number in range(2, version + 1)
    ]


def supported_version(node: NodeDescription) -> int:
    """Return the newest version that a node supports."""
    return 1 + sum(plugin.Type == _PLUGIN_TYPE for plugin in node.Engine.Plugins)

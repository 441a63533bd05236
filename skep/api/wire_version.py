"""Versioning of the API types that managers and nodes exchange, for mixed-version clusters.

VERSION is the newest version that this release supports. A new version only adds fields with
defaults, or task labels (labels/tasks.py). Each value is sent in the oldest version that can
represent it, so older nodes accept all values that use no new field. A node advertises its version
in its plugin list, because managers of all releases store that field. The scheduler places a task
only on nodes that support its version.

An older node can safely ignore an added field that has its default value, but would lose any other
value. The store computes the oldest schema of an object in the same way.
"""

from __future__ import annotations

from collections.abc import Mapping
from functools import cache
from typing import Any, Final, TypeAlias, get_args

from msgspec import NODEFAULT, Struct, structs

from skep.api.types.cluster.assignments import AssignedSecret, AssignedTask
from skep.api.types.cluster_networks import ClusterNetwork
from skep.api.types.nodes import NodeDescription, PluginDescription
from skep.api.types.tasks import TaskStatus

VERSION: Final = 5
TASK_VERSION: Final = 3
"""The newest version that a task can need, unless it has a task label of 0.5.0 or later."""

ADDED_FIELDS: Final[dict[type[Struct], dict[str, int]]] = {
    AssignedSecret: {"LeaseLabels": 2},
    AssignedTask: {"ReloadNumber": 2, "Owner": 1, "Confinement": 1},
    ClusterNetwork: {"Owner": 1},
    TaskStatus: {
        "Reload": 2,
        "UnnamedVolumes": 1,
        "Readiness": 1,
        "Replication": 1,
        "Image": 1,
        "Settings": 1,
    },
}
"""The fields added after version 1, by Struct, with the oldest version that may receive them.

Access control fields have version 1, since older nodes enforce no policy and safely ignore them.
A node reports `UnnamedVolumes` only if a manager has asked for them. Older managers ignore
`Readiness`, `Replication`, `Image` and `Settings`.
"""

_PLUGIN_TYPE: Final = "Skep"
_PLUGIN_NAME: Final = "tasks.v"

Additions: TypeAlias = Mapping[type[Struct], Mapping[str, int]]
"""Maps each Struct to its added fields, and each field to the version that introduced it."""


def required_version(value: Any) -> int:
    """Return the oldest version that can represent a value."""
    return compute_min_version(value, ADDED_FIELDS)


def build_version_plugins(version: int = VERSION) -> list[PluginDescription]:
    """Return the plugin entries that advertise a version; version 1 has none."""
    return [
        PluginDescription(_PLUGIN_TYPE, f"{_PLUGIN_NAME}{number}")
        for number in range(2, version + 1)
    ]


def supported_version(node: NodeDescription) -> int:
    """Return the newest version that a node supports."""
    return 1 + sum(plugin.Type == _PLUGIN_TYPE for plugin in node.Engine.Plugins)


def compute_min_version(value: Any, additions: Additions) -> int:
    """Return the oldest version that can represent a value, including its nested values."""
    match value:
        case Struct():
            version, added = 1, additions.get(type(value), {})
            fields = _list_fields_to_check(type(value), frozenset(additions), frozenset(added))
            for name, default, may_nest_additions in fields:
                if (child := getattr(value, name)) != default:
                    nested = compute_min_version(child, additions) if may_nest_additions else 1
                    version = max(version, added.get(name, 1), nested)
            return version
        case dict():
            return compute_min_version([*value.values()], additions)
        case list() | tuple():
            return max((compute_min_version(child, additions) for child in value), default=1)
        case _:
            return 1


@cache
def _list_fields_to_check(
    struct: type[Struct], extended_types: frozenset[type[Struct]], added: frozenset[str]
) -> list[tuple[str, Any, bool]]:
    """Return the fields to check, as (name, default, may contain a Struct with added fields).

    This runs for every task that is scheduled or sent, and most types contain no added field.
    """
    fields = [
        (field, _may_contain(field.type, extended_types, set())) for field in structs.fields(struct)
    ]
    return [
        (field.name, get_field_default(field), may_nest_additions)
        for field, may_nest_additions in fields
        if may_nest_additions or field.name in added
    ]


def _may_contain(annotation: Any, extended_types: frozenset[type[Struct]], seen: set[type]) -> bool:
    if annotation is Any or annotation in extended_types:
        return True
    if not (isinstance(annotation, type) and issubclass(annotation, Struct)):
        return any(
            _may_contain(argument, extended_types, seen) for argument in get_args(annotation)
        )
    if annotation in seen:
        return False
    seen.add(annotation)
    return any(
        _may_contain(field.type, extended_types, seen) for field in structs.fields(annotation)
    )


def get_field_default(field: structs.FieldInfo) -> Any:
    """Return a field's default; NODEFAULT, which equals no value, if it has none."""
    return field.default if field.default_factory is NODEFAULT else field.default_factory()

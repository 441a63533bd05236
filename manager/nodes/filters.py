"""The filters of `docker node ls`."""

from __future__ import annotations

from manager.state.object_filters import has_labels, has_prefix, parse_label_filters
from manager.state.objects.node import Node
from skep.api.errors import InvalidArgument
from skep.api.filters import Filters
from skep.api.types.nodes import NodeRole

_SUPPORTED_FILTERS = frozenset({"id", "label", "membership", "name", "node.label", "role"})
_MEMBERSHIPS = frozenset({"accepted", "pending"})


class NodeFilters:
    """The filters of GET /nodes. Errors: InvalidArgument for filters unknown to Docker."""

    def __init__(self, filters: Filters) -> None:
        filters.check(_SUPPORTED_FILTERS)
        self._ids = filters.get("id", ())
        self._names = filters.get("name", ())
        self._roles = _validate_values("role", filters.get("role", ()), frozenset(NodeRole))
        self._memberships = _validate_values(
            "membership", filters.get("membership", ()), _MEMBERSHIPS
        )
        self._engine_labels = parse_label_filters(filters.get("label", ()))
        self._node_labels = parse_label_filters(filters.get("node.label", ()))

    def matches(self, node: Node) -> bool:
        """Return whether a node matches. The membership of every node is "accepted"."""
        return (
            has_prefix(node.id, self._ids)
            and has_prefix(node.description.Hostname, self._names)
            and (not self._roles or node.spec.Role in self._roles)
            and (not self._memberships or "accepted" in self._memberships)
            and has_labels(node.description.Engine.Labels, self._engine_labels)
            and has_labels(node.spec.Labels, self._node_labels)
        )


def _validate_values(key: str, values: tuple[str, ...], allowed: frozenset[str]) -> tuple[str, ...]:
    """Return the values in lower case. Errors: InvalidArgument for an unknown value."""
    for value in values:
        if value.lower() not in allowed:
            raise InvalidArgument(f"invalid {key} filter: '{value}'")
    return tuple(value.lower() for value in values)

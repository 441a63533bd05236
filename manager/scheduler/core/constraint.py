"""Placement constraints: `node.labels.zone==a`, `node.role != manager`.

Keys and values are case-insensitive; label names are case-sensitive. A missing label is "". An
unknown key matches no node.
Source:  docker service create, `--constraint`; Engine API 1.56, Placement.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from enum import Enum
from ipaddress import ip_address, ip_network

from msgspec import Struct

from manager.state.objects.node import Node
from manager.state.queries.node_release import has_engine_0_5
from skep.api.cluster_errors import InvalidSpec

NODE_LABELS = "node.labels."
ENGINE_LABELS = "engine.labels."

_KEY = re.compile(r"[a-zA-Z_][a-zA-Z0-9\-_.]+")
_VALUE = re.compile(r"[a-zA-Z0-9:\-_\s.*?+()\[\]\\^$|/]+")


class Operator(Enum):
    """The comparison of a constraint."""

    EQUAL = "=="
    NOT_EQUAL = "!="


class Constraint(Struct, frozen=True):
    """One condition on nodes."""

    key: str
    operator: Operator
    value: str


KNOWS_STACK_PATTERNS = Constraint("knows stack patterns", Operator.EQUAL, "true")
"""Excludes the nodes before 0.5.0. No user can write its key."""


def parse_constraints(texts: Iterable[str]) -> list[Constraint]:
    """Parse constraints. Errors: InvalidSpec."""
    return [parse_constraint(text) for text in texts]


def parse_constraint(text: str) -> Constraint:
    """Parse a constraint. Errors: InvalidSpec."""
    for operator in Operator:
        key, separator, value = text.partition(operator.value)
        if not separator:
            continue
        key, value = key.strip(), value.strip()
        if not _KEY.fullmatch(key):
            raise InvalidSpec(f"key '{key}' is invalid")
        if not _VALUE.fullmatch(value):
            raise InvalidSpec(f"value '{value}' is invalid")
        return Constraint(key, operator, value)
    raise InvalidSpec("constraint expected one operator from ==, !=")


def is_met(constraints: Sequence[Constraint], node: Node) -> bool:
    """Return whether a node meets all constraints."""
    return all(_matches(constraint, node) for constraint in constraints)


def get_node_label(node: Node, descriptor: str) -> str:
    """Return the node's label for `node.labels.x` or `engine.labels.x`, "" if it is missing."""
    labels = _labels(node, descriptor.lower())
    name = descriptor.partition(".")[2].partition(".")[2]
    return labels.get(name, "") if labels is not None else ""


def _matches(constraint: Constraint, node: Node) -> bool:
    if constraint is KNOWS_STACK_PATTERNS:
        return has_engine_0_5(node)
    key = constraint.key.lower()
    if key == "node.ip":
        return _matches_address(constraint, node.status.Addr)
    actual = _node_value(constraint.key, key, node)
    if actual is None:
        return False
    is_equal = actual.casefold() == constraint.value.casefold()
    return is_equal is (constraint.operator is Operator.EQUAL)


def _node_value(original_key: str, key: str, node: Node) -> str | None:
    """Return the node's value for a key, None for an unknown key."""
    description = node.description
    match key:
        case "node.id":
            return node.id
        case "node.hostname":
            return description.Hostname
        case "node.role":
            return node.role
        case "node.platform.os":
            return description.Platform.OS
        case "node.platform.arch":
            return description.Platform.Architecture
        case _:
            return get_node_label(node, original_key) if _labels(node, key) is not None else None


def _labels(node: Node, key: str) -> dict[str, str] | None:
    if key.startswith(NODE_LABELS) and key != NODE_LABELS:
        return node.spec.Labels
    if key.startswith(ENGINE_LABELS) and key != ENGINE_LABELS:
        return node.description.Engine.Labels
    return None


def _matches_address(constraint: Constraint, actual: str) -> bool:
    try:
        network = ip_network(constraint.value, strict=False)
    except ValueError:
        return False
    try:
        is_within = ip_address(actual) in network
    except ValueError:
        is_within = False
    return is_within is (constraint.operator is Operator.EQUAL)

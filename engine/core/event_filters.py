"""Match events against the filters of `GET /events` (`docker events --filter`)."""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping

from skep.api.filters import has_labels
from skep.api.types.events import EventMessage

EventFilters = Mapping[str, Collection[str]]

# These actions have a suffix, as in "exec_start: sh"; a filter matches them without it too.
_ACTIONS_WITH_DETAIL = frozenset({"health_status", "exec_create", "exec_start"})
_OBJECT_FILTER_KEYS = (
    "daemon",
    "container",
    "plugin",
    "volume",
    "network",
    "node",
    "service",
    "stack",
    "secret",
    "config",
)


def compile_filters(filters: EventFilters) -> Callable[[EventMessage], bool]:
    """Return a predicate that accepts an event if, for every filter key, any value matches.

    Objects match by a prefix of their id or name. An `image` filter, with or without a tag, also
    selects the events of that image's containers. Unknown keys are ignored.
    Source:  Engine API 1.56, GET /events.
    """
    predicates: list[Callable[[EventMessage], bool]] = []
    for key, values in filters.items():
        if not values:
            continue
        predicate = _PREDICATES.get(key)
        if predicate is not None:
            predicates.append(_bind_values(predicate, values))
        elif key in _OBJECT_FILTER_KEYS:
            predicates.append(_create_object_predicate(key, values))
    return lambda message: all(predicate(message) for predicate in predicates)


def _bind_values(
    predicate: Callable[[EventMessage, Collection[str]], bool], values: Collection[str]
) -> Callable[[EventMessage], bool]:
    return lambda message: predicate(message, values)


def _create_object_predicate(kind: str, values: Collection[str]) -> Callable[[EventMessage], bool]:
    return lambda message: message.Type == kind and _matches_name(message, values)


def _matches_name(message: EventMessage, values: Collection[str]) -> bool:
    name = message.Actor.Attributes.get("name", "")
    return any(
        value and (message.Actor.ID.startswith(value) or name.startswith(value)) for value in values
    )


def _matches_event(message: EventMessage, values: Collection[str]) -> bool:
    if message.Action in values:
        return True
    return any(
        message.Action.startswith(f"{value}:") for value in values if value in _ACTIONS_WITH_DETAIL
    )


def _matches_type(message: EventMessage, values: Collection[str]) -> bool:
    return message.Type in values


def _matches_scope(message: EventMessage, values: Collection[str]) -> bool:
    return message.scope in values


def _matches_image(message: EventMessage, values: Collection[str]) -> bool:
    attribute = "name" if message.Type == "image" else "image"
    name = message.Actor.Attributes.get(attribute, "")
    candidates = {message.Actor.ID, name, _without_tag(message.Actor.ID), _without_tag(name)}
    return any(value in candidates for value in values if value)


def _without_tag(name: str) -> str:
    head, colon, tail = name.rpartition(":")
    return head if colon and "/" not in tail else name


_PREDICATES: Mapping[str, Callable[[EventMessage, Collection[str]], bool]] = {
    "event": _matches_event,
    "type": _matches_type,
    "scope": _matches_scope,
    "image": _matches_image,
    "label": lambda message, values: has_labels(message.Actor.Attributes, values),
}

"""Match events against the filters of `GET /events` (`docker events --filter`)."""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping
from functools import partial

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
    checks = [
        (_PREDICATES[key], values)
        for key, values in filters.items()
        if values and key in _PREDICATES
    ]
    return lambda message: all(predicate(message, values) for predicate, values in checks)


def _matches_object(kind: str, message: EventMessage, values: Collection[str]) -> bool:
    name = message.Actor.Attributes.get("name", "")
    return message.Type == kind and any(
        value and (message.Actor.ID.startswith(value) or name.startswith(value)) for value in values
    )


def _matches_event(message: EventMessage, values: Collection[str]) -> bool:
    if message.Action in values:
        return True
    return any(
        message.Action.startswith(f"{value}:") for value in values if value in _ACTIONS_WITH_DETAIL
    )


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
    "type": lambda message, values: message.Type in values,
    "scope": lambda message, values: message.scope in values,
    "image": _matches_image,
    "label": lambda message, values: has_labels(message.Actor.Attributes, values),
    **{kind: partial(_matches_object, kind) for kind in _OBJECT_FILTER_KEYS},
}

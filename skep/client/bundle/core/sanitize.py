"""Convert API objects to the JSON of a bundle, in which only allowed text remains.

A field keeps its text only if its visibility class (decision 0065) is public and `allowed.py`
lists it. So a field that is added later is hidden until somebody lists it.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from enum import Enum
from functools import cache
from typing import Any, Final

import msgspec
from msgspec import UNSET, Struct
from msgspec.structs import fields

from skep.api.access import visibility
from skep.api.access.field_classes import find_field_class, has_text
from skep.api.access.redaction import HIDDEN, hide_in_text
from skep.client.bundle.core import allowed
from skep.client.bundle.core.messages import MessageFilter, is_log_event

Rule = Callable[[Any], Any]
"""Converts a text, or a list or a map of texts."""

_USER_INFO: Final = re.compile(r"@(?!sha\d+:[0-9a-f]+\Z)")
_EXIT_CODE: Final = re.compile(r"-?[0-9]{1,3}")
_HEALTH_ACTIONS: Final = ("health_status: healthy", "health_status: unhealthy")


class Message:
    """Free text. It is filtered last, when the names in the rest of its document are known."""

    def __init__(self, text: str) -> None:
        self.text = text


class _Name:
    """A text that stays, and that messages may then mention."""

    def __init__(self, text: str) -> None:
        self.text = text


class Sanitizer:
    """Encodes the documents of one bundle. Messages may keep the names of earlier documents."""

    def __init__(self, messages: MessageFilter) -> None:
        self._messages = messages

    def encode(self, value: object) -> bytes:
        """Return the JSON of API objects. Other text is hidden, unless it is a `Message`."""
        converted = _convert(value, _hide)
        msgspec.json.encode(converted, enc_hook=self._learn_name)
        return msgspec.json.encode(converted, enc_hook=self._resolve)

    def filter_message(self, text: str) -> str:
        """Return a message without the words that Skep has not written."""
        return self._messages.apply(text)

    def _learn_name(self, value: Message | _Name) -> None:
        if isinstance(value, _Name):
            self._messages.add_name(value.text)

    def _resolve(self, value: Message | _Name) -> str:
        return value.text if isinstance(value, _Name) else self._messages.apply(value.text)


def _convert(value: Any, rule: Rule) -> Any:
    """Apply `rule` to each text in a value. A nested object has the rules of its own type."""
    match value:
        case Enum() | None | int() | float() | Message() | "":
            return value
        case Struct():
            return {
                key: convert(item)
                for name, key, convert in _compile_plan(type(value))
                if (item := getattr(value, name)) is not UNSET and item not in (None, "", [], {})
            }
        case list() | tuple():
            return [_convert(item, rule) for item in value]
        case Mapping():
            return {key: _convert(item, rule) for key, item in value.items()}
        case _:
            return rule(value) if isinstance(value, str) else HIDDEN


@cache
def _compile_plan(struct_type: type[Struct]) -> list[tuple[str, str, Rule]]:
    return [
        (field.name, field.encode_name, _choose_rule(struct_type, field.name, field.type))
        for field in fields(struct_type)
    ]


def _choose_rule(struct_type: type[Struct], name: str, annotation: Any) -> Rule:
    qualified_name = f"{struct_type.__name__}.{name}"
    field_class = find_field_class(struct_type, name)
    if rule := _RULES_BY_FIELD.get(qualified_name) or _RULES_BY_CLASS.get(field_class):
        return rule
    if qualified_name in allowed.SYSTEM_FIELDS or not has_text(annotation):
        return lambda value: _convert(value, str)
    is_message = field_class is visibility.MESSAGE and name not in allowed.URL_FIELDS
    if is_message or qualified_name in allowed.MESSAGE_FIELDS:
        return lambda value: _convert(value, Message)
    if field_class is visibility.PUBLIC and name in allowed.PLAIN_FIELDS:
        return lambda value: _convert(value, _keep_name)
    return lambda value: HIDDEN if isinstance(value, Mapping) else _convert(value, _hide)


def _hide(_text: str) -> str:
    return HIDDEN


def _keep_name(text: str) -> _Name | str:
    """Keep a name. Some plugins take `user:password@host` as the name of a volume."""
    return HIDDEN if _USER_INFO.search(text) or hide_in_text(text) != text else _Name(text)


def _convert_labels(labels: Mapping[str, str]) -> dict[str, Any]:
    """Keep the keys of labels or options, and only the values that cannot be credentials."""
    return {
        key: _convert(value, _keep_name if allowed.is_plain_label(key, value) else _hide)
        for key, value in labels.items()
        if _keep_name(key) != HIDDEN
    }


def _convert_variables(variables: list[str]) -> list[str]:
    names = map(allowed.find_variable_name, variables)
    return [f"{name}={HIDDEN}" if name else HIDDEN for name in names]


def _convert_object_attributes(attributes: Mapping[str, str]) -> dict[str, Any]:
    """Convert the attributes of an event about a cluster's object, which has no labels in them."""
    return {
        key: _convert(value, _keep_name if allowed.is_plain_attribute(key) else Message)
        for key, value in attributes.items()
    }


def _convert_engine_attributes(attributes: Mapping[str, str]) -> dict[str, Any]:
    """Convert the attributes of an engine's event. Any but `name` may be an object's label."""
    converted = _convert_labels(attributes)
    for key, value in attributes.items():
        if key == "name" or (key in ("exitCode", "signal") and _EXIT_CODE.fullmatch(value)):
            converted[key] = _keep_name(value)
        elif key in ("image", "container", "error"):
            converted[key] = Message(value)
    return converted


def _convert_action(action: str) -> str:
    name, separator, _ = action.partition(": ")
    return f"{name}: {HIDDEN}" if separator and action not in _HEALTH_ACTIONS else action


def _convert_log_fields(values: Mapping[str, Any]) -> dict[str, Any]:
    return {
        key: _convert(value, _keep_name if key in allowed.PLAIN_LOG_FIELDS else Message)
        for key, value in values.items()
    }


_RULES_BY_CLASS: Final[Mapping[visibility.FieldVisibility | None, Rule]] = {
    visibility.CREDENTIALS: _convert_labels,
    visibility.DRIVER_OPTIONS: _convert_labels,
    visibility.VARIABLES: _convert_variables,
    visibility.EVENT_ACTION: _convert_action,
    visibility.EVENT_ATTRIBUTES: _convert_engine_attributes,
}
_RULES_BY_FIELD: Final[Mapping[str, Rule]] = {
    "ClusterEvent.Attributes": _convert_object_attributes,
    "LogRecord.Event": lambda event: event if is_log_event(event) else Message(event),
    "LogRecord.Fields": _convert_log_fields,
    "Placement.Constraints": lambda constraints: _convert(constraints, _convert_constraint),
}


def _convert_constraint(constraint: str) -> str:
    """Keep a constraint's key, and its value unless it is that of a label."""
    match = re.fullmatch(r"\s*([\w./-]+)\s*([=!]=)\s*(.*)", constraint, re.DOTALL)
    if match is None:
        return HIDDEN
    return f"{match[1]}{match[2]}{HIDDEN if '.labels.' in match[1].lower() else match[3]}"

"""Redact the fields of BuildKit's responses that a restricted user may not see.

Each text field has a visibility class, as the Engine API's fields do in `response_fields.py`.
Build arguments, steps and errors appear in a build's log, so they require the `logs` permission.
Unclassified fields are omitted from responses, and a test checks that there are none.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final, TypeVar

from google.protobuf.descriptor import FieldDescriptor
from google.protobuf.message import Message

from skep.api.access.redaction import HIDDEN
from skep.api.access.visibility import ADMIN, LOGS, FieldVisibility, Visibility, classify

M = TypeVar("M", bound=Message)

_PUBLIC_KEYS: Final = frozenset(
    {"filename", "target", "platform", "name", "image.name"}
    | {"containerimage.digest", "containerimage.config.digest"}
)
# Free-text attributes, which are masked. Other non-public attributes are omitted instead, because
# clients parse their values and would reject a placeholder.
_TEXT_PREFIXES: Final = ("build-arg:", "label:", "context")


def _hide_attributes(attributes: Mapping[str, str], _: object) -> dict[str, str]:
    return {
        key: value if key in _PUBLIC_KEYS else HIDDEN
        for key, value in attributes.items()
        if key in _PUBLIC_KEYS or key.startswith(_TEXT_PREFIXES)
    }


_ATTRIBUTES: Final = FieldVisibility(Visibility.LOGS, _hide_attributes)

FIELD_CLASSES: Final[Mapping[str, Mapping[str, FieldVisibility]]] = {
    "Any": classify("type_url", value=LOGS),
    "BuildHistoryRecord": classify(
        "Ref Frontend Results", FrontendAttrs=_ATTRIBUTES, ExporterResponse=_ATTRIBUTES
    ),
    "BuildkitVersion": classify("package version revision dockerfileVersion"),
    "Descriptor": classify("media_type digest annotations"),
    "Exporter": classify("Type", Attrs=_ATTRIBUTES),
    "Info": classify("digest"),
    "Platform": classify("Architecture OS Variant OSVersion OSFeatures"),
    "Status": classify(message=LOGS),
    "UsageRecord": classify("ID RecordType Parents", Description=LOGS),
    "WorkerRecord": classify("ID Labels"),
}


def has_text(field: FieldDescriptor) -> bool:
    """Return whether a field holds text directly: a string, bytes or map field."""
    return field.type in (field.TYPE_STRING, field.TYPE_BYTES) or _is_map(field)


def redact_message(message: M, clearance: frozenset[Visibility]) -> M:
    """Return a copy of a response, redacting each field whose visibility is not in `clearance`."""
    redacted = type(message)()
    redacted.CopyFrom(message)
    _hide_fields(redacted, clearance)
    return redacted


def _hide_fields(message: Message, clearance: frozenset[Visibility]) -> None:
    classes = FIELD_CLASSES.get(message.DESCRIPTOR.name, {})
    for field, value in message.ListFields():
        field_class = classes.get(field.name, ADMIN)
        if has_text(field) and field_class.visibility not in clearance:
            _replace(
                message, field, field_class.mask(dict(value) if _is_map(field) else value, None)
            )
        elif field.message_type is not None:
            is_single = isinstance(value, Message)
            for item in [value] if is_single else value.values() if _is_map(field) else value:
                if isinstance(item, Message):
                    _hide_fields(item, clearance)


def _replace(message: Message, field: FieldDescriptor, value: Any) -> None:
    message.ClearField(field.name)
    message.MergeFrom(type(message)(**{field.name: value}))


def _is_map(field: FieldDescriptor) -> bool:
    return field.message_type is not None and field.message_type.GetOptions().map_entry

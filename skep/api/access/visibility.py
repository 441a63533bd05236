"""Visibility classes: the right that a user needs to see a response field, and how to mask it."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from enum import Enum
from typing import Any, Final

from msgspec import UNSET, Struct

from skep.api.access import redaction
from skep.api.access.operation import Resource


class Visibility(Enum):
    """The right needed to see a field unredacted, in addition to read access to its object."""

    PUBLIC = "public"
    REVEAL = "reveal"
    LOGS = "logs"
    ADMIN = "admin"


class FieldVisibility(Struct, frozen=True):
    """A field's visibility, and the function that masks it for readers without that right.

    mask:  takes the field's non-empty value and the object that contains the field.
    """

    visibility: Visibility
    mask: Callable[[Any, Any], Any] = lambda value, _: redaction.hide_all(value)


PUBLIC: Final = FieldVisibility(Visibility.PUBLIC)
REVEAL: Final = FieldVisibility(Visibility.REVEAL)
LOGS: Final = FieldVisibility(Visibility.LOGS)
ADMIN: Final = FieldVisibility(Visibility.ADMIN)
"""Visible to administrators only. Unclassified fields default to this class."""

VARIABLES: Final = FieldVisibility(
    Visibility.REVEAL, lambda value, _: redaction.hide_env_values(value)
)
CREDENTIALS: Final = FieldVisibility(Visibility.REVEAL, lambda v, _: redaction.hide_credentials(v))
"""Labels or options: only the values that look like credentials are hidden."""
MESSAGE: Final = FieldVisibility(
    Visibility.REVEAL, lambda value, _: redaction.hide_in_messages(value)
)
"""Skep's own messages, which may quote an address or an option."""
VOLUME_OPTIONS: Final = FieldVisibility(
    Visibility.REVEAL, lambda value, volume: redaction.hide_volume_options(value, volume.Driver)
)
DRIVER_OPTIONS: Final = FieldVisibility(
    Visibility.REVEAL, lambda value, driver: redaction.hide_volume_options(value, driver.Name or "")
)
OMITTED: Final = FieldVisibility(Visibility.REVEAL, lambda _value, _: UNSET)
OMITTED_LOGS: Final = FieldVisibility(Visibility.LOGS, lambda _value, _: UNSET)
CHANGED_VALUE: Final = FieldVisibility(Visibility.REVEAL, redaction.hide_changed_value)
PROCESSES: Final = FieldVisibility(
    Visibility.REVEAL, lambda rows, table: redaction.hide_command_lines(rows, table.Titles)
)
EVENT_ACTION: Final = FieldVisibility(
    Visibility.REVEAL, lambda v, _: redaction.hide_exec_command(v)
)
EVENT_ATTRIBUTES: Final = FieldVisibility(
    Visibility.REVEAL, lambda v, _: redaction.hide_attributes(v)
)


class ObjectKind(Struct, frozen=True):
    """Describes how to authorize the fields of a response type and look up an object's owner.

    kind:       the resource kind on which the user's rights are checked.
    operation:  the operation that inspects one object; "" if the objects have no single owner.
    ref_field:  the field that holds the id or name to inspect; "" to use the request's target.
    is_optional:  if that field is empty, the value belongs to no such object.
    """

    kind: Resource
    operation: str = ""
    ref_field: str = ""
    is_optional: bool = False


def classify(public: str = "", **others: FieldVisibility) -> Mapping[str, FieldVisibility]:
    """Return the classes of a type's fields; `public` is a space-separated list of field names."""
    return dict.fromkeys(public.split(), PUBLIC) | others

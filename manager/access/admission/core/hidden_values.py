"""Restore redacted values when a user submits a spec obtained from `inspect`."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Mapping
from typing import Any

from msgspec import Struct
from msgspec.structs import replace

from skep.api.access.field_classes import find_field_class
from skep.api.access.redaction import HIDDEN, hide_env_values
from skep.api.access.visibility import PUBLIC, VARIABLES
from skep.api.errors import InvalidArgument
from skep.api.types.services import ServiceSpec


def restore_values(sent: ServiceSpec, stored: ServiceSpec) -> ServiceSpec:
    """Return `sent` with each hidden value replaced by the original from `stored`.

    Errors:  InvalidArgument for a hidden value that the stored spec lacks.
    """
    restored: ServiceSpec = _restore(sent, stored)
    return restored


def _restore(sent: Any, stored: Any) -> Any:
    if isinstance(sent, list):  # match by target, because clients reorder mounts
        by_target = {getattr(item, "Target", None): item for item in stored or ()}
        return [_restore(item, by_target.get(getattr(item, "Target", None))) for item in sent]
    if not isinstance(sent, Struct):
        return sent
    fields: dict[str, object] = {}
    for name in sent.__struct_fields__:
        value, original = getattr(sent, name), getattr(stored, name, None)
        field_class = find_field_class(type(sent), name)
        if field_class is VARIABLES:
            fields[name] = _restore_variables(value, original or [])
        elif field_class is not PUBLIC and isinstance(value, dict):
            fields[name] = _restore_credentials(value, original or {})
        else:
            fields[name] = _restore(value, original)
    return replace(sent, **fields)


def _restore_variables(sent: list[str], stored: list[str]) -> list[str]:
    originals = defaultdict(list)  # a name may occur several times
    for hidden, original in zip(hide_env_values(stored), stored, strict=True):
        originals[hidden].append(original)

    def restore(entry: str) -> str:
        name, _, value = entry.partition("=")
        if value != HIDDEN:
            return entry
        if not originals[entry]:
            raise UnknownHiddenValue(name)
        return originals[entry].pop(0)

    return [restore(entry) for entry in sent]


def _restore_credentials(sent: Mapping[str, str], stored: Mapping[str, str]) -> dict[str, str]:
    if unknown := [key for key, value in sent.items() if value == HIDDEN and key not in stored]:
        raise UnknownHiddenValue(unknown[0])
    return {key: stored[key] if value == HIDDEN else value for key, value in sent.items()}


class UnknownHiddenValue(InvalidArgument):
    """An update asks to keep a value that the service does not have."""

    def __init__(self, name: str) -> None:
        super().__init__(
            f"the value of {name[:64]!r} is {HIDDEN}, but the service has no such value to keep: "
            "inspect the service again, or set the value"
        )

"""Hide the sensitive values of objects in responses, and restore them in updates."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Mapping
from typing import Any, TypeVar

from msgspec import Struct
from msgspec.structs import replace

from api.access.redaction import HIDDEN, hide_credentials, hide_variables, is_credential
from api.errors import InvalidArgument
from api.types.configs import Config
from api.types.container_spec import ContainerSpec
from api.types.services import ServiceSpec
from api.types.stacks import FieldChange

T = TypeVar("T")

_MAPS_WITH_CREDENTIALS = ("Labels", "Options")


def hide_values(value: T) -> T:
    """Return an API object without variables' values, credentials and a config's data."""
    hidden: Any = value
    match value:
        case list():
            hidden = [hide_values(item) for item in value]
        case FieldChange():
            hidden = _hide_change(value)
        case Config():
            labels = hide_credentials(value.Spec.Labels)
            hidden = replace(value, Spec=replace(value.Spec, Data=b"", Labels=labels))
        case Struct():
            hidden = replace(value, **dict(_iter_hidden_fields(value)))
    result: T = hidden
    return result


def _iter_hidden_fields(struct: Struct) -> Iterator[tuple[str, object]]:
    for name in struct.__struct_fields__:
        value = getattr(struct, name)
        if name == "Env" and isinstance(struct, ContainerSpec):
            yield name, hide_variables(value)
        elif name in _MAPS_WITH_CREDENTIALS and isinstance(value, dict):
            yield name, hide_credentials(value)
        elif value and isinstance(value, Struct | list):
            yield name, hide_values(value)


def _hide_change(change: FieldChange) -> FieldChange:
    segments = change.Path.split(".")
    start = next((n for n, name in enumerate(segments, 1) if name in _MAPS_WITH_CREDENTIALS), 0)
    key, values = ".".join(segments[start:]), (change.Old or "", change.New or "")
    if "Env" in segments or (start and any(is_credential(key, value) for value in values)):
        return FieldChange(change.Path, change.Old and HIDDEN, change.New and HIDDEN)
    return change


def restore_values(sent: ServiceSpec, stored: ServiceSpec) -> ServiceSpec:
    """Return a spec that a client has inspected and sent back, with the values that were hidden.

    Errors:  InvalidArgument for a hidden value that the stored spec lacks.
    """
    restored: ServiceSpec = _restore(sent, stored)
    return restored


def _restore(sent: Any, stored: Any) -> Any:
    if isinstance(sent, list):  # clients sort mounts
        by_target = {getattr(item, "Target", None): item for item in stored or ()}
        return [_restore(item, by_target.get(getattr(item, "Target", None))) for item in sent]
    if not isinstance(sent, Struct):
        return sent
    fields = {}
    for name in sent.__struct_fields__:
        value, original = getattr(sent, name), getattr(stored, name, None)
        if name == "Env" and isinstance(sent, ContainerSpec):
            fields[name] = _restore_variables(value, original or [])
        elif name in _MAPS_WITH_CREDENTIALS and isinstance(value, dict):
            fields[name] = _restore_credentials(value, original or {})
        else:
            fields[name] = _restore(value, original)
    return replace(sent, **fields)


def _restore_variables(sent: list[str], stored: list[str]) -> list[str]:
    originals = defaultdict(list)  # a name may occur several times
    for hidden, original in zip(hide_variables(stored), stored, strict=True):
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

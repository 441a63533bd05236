"""Hide variables and credentials from users who lack the right `reveal`."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping
from typing import Any, Final, TypeVar

from msgspec import Struct
from msgspec.structs import replace

from api.types.configs import Config
from api.types.container_spec import ContainerSpec
from api.types.stacks import FieldChange
from api.types.tasks import PluginSpec

T = TypeVar("T")

HIDDEN: Final = "(hidden)"
VARIABLE_FIELDS: Final = frozenset({(ContainerSpec, "Env"), (PluginSpec, "env")})
MAPS_WITH_CREDENTIALS: Final = ("Labels", "Options")
"""The names of the fields, in any API type, whose values may be credentials."""

# The path of a webhook's address is often its only credential.
_WEBHOOK_LABELS: Final = frozenset({"skep.rollout.notify", "skep.rollout.webhook"})
_CREDENTIAL_KEY: Final = re.compile(
    r"(?:password|passwd|[-_]pass|secret|token|credentials?|(?:api|access|secret)[-_.]?key)\Z",
    re.IGNORECASE,
)
_CREDENTIAL_VALUE: Final = re.compile(
    r"://[^/@\s]{1,1024}@|\b(?:pass|password|secret|token)=", re.IGNORECASE
)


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
        if (type(struct), name) in VARIABLE_FIELDS:
            yield name, hide_variables(value)
        elif name in MAPS_WITH_CREDENTIALS and isinstance(value, dict):
            yield name, hide_credentials(value)
        elif value and isinstance(value, Struct | list):
            yield name, hide_values(value)


def _hide_change(change: FieldChange) -> FieldChange:
    segments = change.Path.split(".")
    start = next((n for n, name in enumerate(segments, 1) if name in MAPS_WITH_CREDENTIALS), 0)
    key, values = ".".join(segments[start:]), (change.Old or "", change.New or "")
    is_variable = "Env" in segments or "PluginSpec.env" in change.Path
    if is_variable or (start and any(is_credential(key, value) for value in values)):
        return FieldChange(change.Path, change.Old and HIDDEN, change.New and HIDDEN)
    return change


def hide_variables(variables: Iterable[str]) -> list[str]:
    """Return `NAME=VALUE` entries without their values."""
    return [f"{entry.partition('=')[0]}={HIDDEN}" if "=" in entry else entry for entry in variables]


def hide_credentials(values: Mapping[str, str]) -> dict[str, str]:
    """Return labels or a driver's options without the values that look like credentials."""
    return {key: HIDDEN if is_credential(key, value) else value for key, value in values.items()}


def is_credential(key: str, value: str) -> bool:
    """Return whether the key or the value of a label or an option suggests a credential."""
    if key.startswith("traefik."):  # Traefik must be able to read its labels as a viewer
        return False
    if key in _WEBHOOK_LABELS or _CREDENTIAL_VALUE.search(value):
        return True
    # Skep's labels hold the names of secrets, not their values.
    return not key.startswith("skep.") and _CREDENTIAL_KEY.search(key) is not None

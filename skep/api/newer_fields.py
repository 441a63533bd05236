"""Ignore request fields that are newer than the request's API version, as Docker does."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, TypeVar

from msgspec import Struct
from msgspec.structs import fields, replace

from skep.api.versions import Version, format_version
from skep.api.wire_version import get_field_default

T = TypeVar("T", bound=Struct)


def without_newer_fields(
    request: T, version: Version, added: Mapping[str, Version]
) -> tuple[T, list[str]]:
    """Return the request with newer fields reset, and a warning for each of them that was set.

    `added` maps each field's path to the version that added it. Paths traverse lists and maps:
    "HostConfig.Mounts.BindOptions.NonRecursive".
    """
    warnings = []
    for path, since in added.items():
        if version < since and (changed := _reset(request, path.split("."))) != request:
            request = changed
            warnings.append(f"{path} is ignored: it needs API v{format_version(since)} or newer")
    return request, warnings


def _reset(value: Any, path: Sequence[str]) -> Any:
    if isinstance(value, list):
        return [_reset(item, path) for item in value]
    if isinstance(value, dict):
        return {key: _reset(item, path) for key, item in value.items()}
    if not isinstance(value, Struct):
        return value
    name, *rest = path
    current = getattr(value, name)
    if not current:
        return value
    if rest:
        return replace(value, **{name: _reset(current, rest)})
    field = next(field for field in fields(value) if field.name == name)
    return replace(value, **{name: get_field_default(field)})

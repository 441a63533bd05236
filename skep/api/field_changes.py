"""Compare two API objects field by field."""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Any, Final

import msgspec

from skep.api.types.deploys.stacks import FieldChange

_LIST_KEYS: Final = {"Secrets": "SecretName", "Configs": "ConfigName", "Networks": "Target"}
"""The key field by which the items of each list are matched, instead of by position."""
_PASSWORD_NAME: Final = re.compile(
    r"(PASS(WORD|WD|PHRASE)?|_PWD?|SECRET(_KEY)?|_AUTH|MASTER_KEY|ENCRYPTION_KEY)$", re.IGNORECASE
)
_CREDENTIAL_SUFFIXES: Final = ("TOKEN", "KEY", "DSN", "CREDENTIAL", "CREDENTIALS")
_SWITCH_NAME: Final = re.compile(r"(^|_)(ALLOW|RANDOM|ONETIME|ENABLE|DISABLE|USE|BYPASS)(_|$)")


def diff_values(old: object, new: object, path: str = "") -> list[FieldChange]:
    """Return the fields in which two values differ. An empty field equals an absent one."""
    old, new = _drop_equal_fields(msgspec.to_builtins(old), msgspec.to_builtins(new))
    before, after = dict(_flatten(path, old)), dict(_flatten(path, new))
    return [
        FieldChange(key, before.get(key), after.get(key))
        for key in sorted(before.keys() | after.keys())
        if before.get(key) != after.get(key)
    ]


def get_variable_name(field: FieldChange) -> str:
    """Return the variable's name if a changed field is an environment variable; otherwise ""."""
    prefix = "TaskTemplate.ContainerSpec.Env."
    return field.Path.removeprefix(prefix) if field.Path.startswith(prefix) else ""


def is_password_name(variable: str) -> bool:
    """Return whether a variable's name suggests that its value is a password."""
    return bool(_PASSWORD_NAME.search(variable)) and not _SWITCH_NAME.search(variable.upper())


def is_credential_name(variable: str) -> bool:
    """Return whether a variable's name suggests a password, a token or a key."""
    return is_password_name(variable) or variable.upper().endswith(_CREDENTIAL_SUFFIXES)


def _drop_equal_fields(old: Any, new: Any) -> tuple[Any, Any]:
    """Drop the equal fields of two JSON values: most fields are equal, and flattening is slow."""
    if old == new:
        return None, None
    if not (old and new and isinstance(old, dict) and isinstance(new, dict)):
        return old, new
    pairs = {key: _drop_equal_fields(old.get(key), new.get(key)) for key in old.keys() | new.keys()}
    return {k: pair[0] for k, pair in pairs.items()}, {k: pair[1] for k, pair in pairs.items()}


def _flatten(path: str, value: Any) -> Iterator[tuple[str, str]]:
    """Yield the path and the text of each value inside a JSON value."""
    if value == {} and path.startswith("Mode."):  # the global modes have no fields
        yield path, "{}"
    elif isinstance(value, dict):
        for key, item in value.items():
            yield from _flatten(f"{path}.{key}" if path else key, item)
    elif isinstance(value, list):
        yield from _flatten_list(path, value)
    elif value is not None:
        yield path, value if isinstance(value, str) else msgspec.json.encode(value).decode()


def _flatten_list(path: str, items: list[Any]) -> Iterator[tuple[str, str]]:
    name = path.rpartition(".")[2]
    if name == "Env" and len(variables := dict(_split_variables(items))) == len(items):
        yield from _flatten(path, variables)
    elif items and not isinstance(items[0], dict):
        yield path, msgspec.json.encode(items).decode()
    else:
        by_key = {item.get(_LIST_KEYS.get(name)): item for item in items}
        has_keys = None not in by_key and len(by_key) == len(items)
        for key, item in by_key.items() if has_keys else enumerate(items):
            yield from _flatten(f"{path}[{key}]", item)


def _split_variables(items: list[str]) -> Iterator[tuple[str, str]]:
    for item in items:
        name, equals, text = item.partition("=")
        yield name, text if equals else "(unset)"

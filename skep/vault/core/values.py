"""Build a secret's data from a Vault response: a single field, a rendered template, or JSON."""

from __future__ import annotations

import json
from base64 import b64decode, b64encode
from collections.abc import Mapping
from functools import partial
from typing import Any, Final

import msgspec

from skep.api.behavior_changes.v0_4 import OPTIONAL_VAULT_FIELDS
from skep.api.compatibility import NEWEST_LEVEL, CompatibilityLevel
from skep.api.templates.errors import CallError, TemplateError
from skep.api.templates.escapes import escape_query
from skep.api.templates.execute import check_syntax, render
from skep.api.templates.functions import PREDEFINED
from skep.api.templates.limits import Budget
from skep.api.templates.log_functions import LOG_FUNCTIONS
from skep.api.templates.values import OPTIONAL, Function, Missing, Value
from skep.vault.core.responses import VaultResponse
from skep.vault.errors import VaultRefused

_TEMPLATE_NAME: Final = "value"
_MAX_LISTED_FIELDS: Final = 10
_MAX_DEPTH: Final = 20
_NEWER_FUNCTIONS: Final = ("base64Encode", "urlEscape")
# Seconds until a static role's next rotation. This field is dropped, as it changes on every read.
_COUNTDOWN_FIELD: Final = "ttl"
_ABSENT: Final = Missing()
_EMPTY: Final = Missing(b"", may_be_skipped=True)


class UnusableValue(VaultRefused):
    """Vault's response lacks the secret's value."""


def read_fields(response: VaultResponse) -> dict[str, Any]:
    """Return the fields of a response, unwrapping the KV v2 envelope."""
    data = response.data or {}
    if get_version(response) is not None:
        return data["data"] if isinstance(data["data"], dict) else {}
    if "last_vault_rotation" in data:
        return {name: value for name, value in data.items() if name != _COUNTDOWN_FIELD}
    return data


def get_version(response: VaultResponse) -> object | None:
    """Return the version of a KV v2 secret; None for any other response."""
    data = response.data or {}
    if data.keys() == {"data", "metadata"} and isinstance(data["metadata"], dict):
        return data["metadata"].get("version")
    return None


def check_version(path: str, response: VaultResponse) -> None:
    """Reject the response if the path pins a version and the secrets engine ignored it."""
    _, query = split_query(path)
    if query and str(get_version(response)) != query["version"]:
        raise UnusableValue(f"Vault ignores the version in {path}: only KV version 2 has versions")


def split_query(path: str) -> tuple[str, dict[str, str]]:
    """Split a secret's path into the bare path and the query for its pinned version."""
    path, _, version = path.partition("?version=")
    return path, {"version": version} if version else {}


def render_value(
    path: str,
    fields: Mapping[str, Any],
    field: str,
    template: str,
    level: CompatibilityLevel = NEWEST_LEVEL,
) -> bytes:
    """Return a secret's data, which is never empty.

    Errors:  UnusableValue, whose message never includes a field's value.
    """
    if not fields:
        raise UnusableValue(f"Vault has no fields at {path}")
    if template:
        return _render_template(path, fields, template, level)
    if not field:
        return msgspec.json.encode(fields, order="sorted")
    if field not in fields:
        names = ", ".join(json.dumps(name[:64]) for name in sorted(fields)[:_MAX_LISTED_FIELDS])
        raise UnusableValue(f"Vault has no field {json.dumps(field)} at {path}, but has {names}")
    value = fields[field]
    if value is None or value == "":
        raise UnusableValue(f"the field {json.dumps(field)} at {path} in Vault is empty")
    return value.encode() if isinstance(value, str) else msgspec.json.encode(value, order="sorted")


def uses_newer_functions(template: str) -> bool:
    """Return whether a template calls a function that release 0.3.0 lacks."""
    functions = {k: v for k, v in _build_functions({}).items() if k not in _NEWER_FUNCTIONS}
    try:
        check_syntax(_TEMPLATE_NAME, template.encode(), functions)
    except TemplateError:
        return not check_template(template)
    return False


def check_template(template: str) -> str:
    """Return a template's syntax error message, or "" if the template is valid."""
    try:
        if template:
            check_syntax(_TEMPLATE_NAME, template.encode(), _build_functions({}))
    except TemplateError as error:
        return error.message
    return ""


def _render_template(
    path: str, fields: Mapping[str, Any], template: str, level: CompatibilityLevel
) -> bytes:
    is_lenient = OPTIONAL_VAULT_FIELDS.is_disabled_at(level)
    missing = OPTIONAL if is_lenient else _ABSENT
    try:
        values = _to_template_value(fields, -1, is_lenient=is_lenient)
        functions = _build_functions(values, missing)
        data = render(
            _TEMPLATE_NAME, template.encode(), values, functions, Budget(), missing=missing
        )
    except TemplateError as error:
        raise UnusableValue(f"cannot use the fields at {path} in Vault: {error.message}") from None
    if not data.strip():
        raise UnusableValue(f"the template gives no text for the fields at {path} in Vault")
    return data


def _to_template_value(value: object, depth: int, *, is_lenient: bool) -> Value:
    """Convert a field. If `is_lenient`, a nested one may be empty, or be null and be skipped."""
    if isinstance(value, list | dict) and depth == _MAX_DEPTH:
        raise TemplateError(f"they are nested more than {_MAX_DEPTH} deep")
    if isinstance(value, list):
        return [_to_template_value(item, depth + 1, is_lenient=is_lenient) for item in value]
    if isinstance(value, dict):
        return {
            name.encode(): _to_template_value(item, depth + 1, is_lenient=is_lenient)
            for name, item in value.items()
        }
    is_optional = is_lenient and depth > 0
    if isinstance(value, str):
        return value.encode() if value or is_optional else _EMPTY
    if value is None:
        return OPTIONAL if is_optional else _ABSENT
    return value


def _build_functions(
    values: Mapping[bytes, Value], missing: Missing = _ABSENT
) -> dict[str, Function]:
    return {
        "field": Function(lambda _, name: values.get(name, _ABSENT), (bytes,)),
        "index": Function(partial(_index, missing), (object,), object),
        "base64Decode": Function(_decode_base64, (bytes,)),
        "base64Encode": Function(_encode_base64, (bytes,)),
        "urlEscape": Function(_escape_for_url, (bytes,)),
        "json": LOG_FUNCTIONS["json"],
    }


def _index(missing: Missing, budget: Budget, value: Value, *keys: Value) -> Value:
    """Implement Go's `index`, except that a missing map key yields `missing` instead of ""."""
    for key in keys:
        is_missing_key = isinstance(value, dict) and isinstance(key, bytes) and key not in value
        if is_missing_key or isinstance(value, Missing):
            return missing
        value = PREDEFINED["index"].call(budget, value, key)
    return value


def _encode_base64(budget: Budget, text: bytes) -> bytes:
    budget.spend_text(2 * len(text))
    return b64encode(text)


def _escape_for_url(budget: Budget, text: bytes) -> bytes:
    """Escape text for any part of a URL.

    Go's `urlquery` encodes a space as `+`, which is valid only in a query string.
    """
    return escape_query(budget, text).replace(b"+", b"%20")


def _decode_base64(budget: Budget, text: bytes) -> bytes:
    budget.spend_text(len(text))
    try:
        return b64decode(b"".join(text.split()), validate=True)
    except ValueError:
        raise CallError("the value is not in base64") from None

"""Turn the fields of Vault's response into a secret's data: one field, a template, or JSON."""

from __future__ import annotations

import json
from base64 import b64decode
from collections.abc import Mapping
from typing import Any, Final

import msgspec

from api.templates.errors import CallError, TemplateError
from api.templates.execute import check_syntax, render
from api.templates.limits import Budget
from api.templates.log_functions import LOG_FUNCTIONS
from api.templates.values import Function, Record, Value
from vault.core.responses import VaultResponse
from vault.errors import VaultRefused

_TEMPLATE_NAME: Final = "value"
_MAX_LISTED_FIELDS: Final = 10
_MAX_DEPTH: Final = 20
# The seconds until a static role's next rotation. They differ at each read of the same password.
_COUNTDOWN_FIELD: Final = "ttl"


class UnusableValue(VaultRefused):
    """Vault's response lacks the secret's value."""


def read_fields(response: VaultResponse) -> dict[str, Any]:
    """Return the fields of a response, without the envelope of version 2 of the KV engine."""
    data = response.data or {}
    metadata = data.get("metadata")
    if data.keys() == {"data", "metadata"} and isinstance(metadata, dict) and "version" in metadata:
        return data["data"] if isinstance(data["data"], dict) else {}
    if "last_vault_rotation" in data:
        return {name: value for name, value in data.items() if name != _COUNTDOWN_FIELD}
    return data


def render_value(path: str, fields: Mapping[str, Any], field: str, template: str) -> bytes:
    """Return a secret's data, which is never empty. Errors: UnusableValue, without any value."""
    if not fields:
        raise UnusableValue(f"Vault has no fields at {path}")
    if template:
        return _render_template(path, fields, template)
    if not field:
        return msgspec.json.encode(fields, order="sorted")
    if field not in fields:
        names = ", ".join(json.dumps(name[:64]) for name in sorted(fields)[:_MAX_LISTED_FIELDS])
        raise UnusableValue(f"Vault has no field {json.dumps(field)} at {path}, but has {names}")
    value = fields[field]
    if value is None or value == "":
        raise UnusableValue(f"the field {json.dumps(field)} at {path} in Vault is empty")
    return value.encode() if isinstance(value, str) else msgspec.json.encode(value, order="sorted")


def check_template(template: str) -> str:
    """Return the syntax error of a template, or ""."""
    try:
        if template:
            check_syntax(_TEMPLATE_NAME, template.encode(), _build_functions({}))
    except TemplateError as error:
        return error.message
    return ""


def _render_template(path: str, fields: Mapping[str, Any], template: str) -> bytes:
    # As a record, and not a map, a missing or empty field is an error instead of `<no value>`.
    values = {
        name.encode(): _to_template_value(value, 0)
        for name, value in fields.items()
        if value not in (None, "")
    }
    record, functions = Record("fields", values), _build_functions(values)
    try:
        data = render(_TEMPLATE_NAME, template.encode(), record, functions, Budget())
    except TemplateError as error:
        raise UnusableValue(f"cannot use the fields at {path} in Vault: {error.message}") from None
    if not data.strip():
        raise UnusableValue(f"the template gives no text for the fields at {path} in Vault")
    return data


def _to_template_value(value: object, depth: int) -> Value:
    if isinstance(value, list | dict) and depth == _MAX_DEPTH:
        return None
    if isinstance(value, list):
        return [_to_template_value(item, depth + 1) for item in value]
    if isinstance(value, dict):
        return {name.encode(): _to_template_value(item, depth + 1) for name, item in value.items()}
    return value.encode() if isinstance(value, str) else value


def _build_functions(values: Mapping[bytes, Value]) -> dict[str, Function]:
    def get_field(_budget: Budget, name: bytes) -> Value:
        if name not in values:
            raise CallError("the field is missing or empty")
        return values[name]

    return {
        "field": Function(get_field, (bytes,)),
        "base64Decode": Function(_decode_base64, (bytes,)),
        "json": LOG_FUNCTIONS["json"],
    }


def _decode_base64(budget: Budget, text: bytes) -> bytes:
    budget.spend_text(len(text))
    try:
        return b64decode(b"".join(text.split()), validate=True)
    except ValueError:
        raise CallError("the value is not in base64") from None

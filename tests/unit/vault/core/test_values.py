"""From Vault's response to a secret's data."""

from __future__ import annotations

import pytest

from vault.core.responses import VaultResponse
from vault.core.values import UnusableValue, read_fields, render_value

FIELDS = {"user": "web", "password": "hunter2", "tls.key": "AAE=", "ports": [1, 2], "none": ""}


@pytest.mark.parametrize(
    ("data", "fields"),
    [
        ({"data": {"a": "1"}, "metadata": {"version": 3}}, {"a": "1"}),
        ({"data": None, "metadata": {"version": 3}}, {}),
        ({"data": "1", "metadata": "2"}, {"data": "1", "metadata": "2"}),
        ({"last_vault_rotation": "x", "ttl": 59}, {"last_vault_rotation": "x"}),
        (None, {}),
    ],
)
def test_fields_are_read_without_the_envelope(data: dict | None, fields: dict) -> None:
    assert read_fields(VaultResponse(data=data)) == fields


@pytest.mark.parametrize(
    ("field", "template", "data"),
    [
        ("password", "", b"hunter2"),
        ("ports", "", b"[1,2]"),
        ("", "pg://{{.user}}:{{urlquery .password}}@db", b"pg://web:hunter2@db"),
        ("", '{{field "tls.key" | base64Decode}}', b"\0\1"),
        ("", "{{range .ports}}{{.}};{{end}}{{json .user}}", b'1;2;"web"'),
    ],
)
def test_value_is_a_field_or_a_template(field: str, template: str, data: bytes) -> None:
    assert render_value("a/b", FIELDS, field, template) == data


def test_json_does_not_depend_on_the_order_of_fields() -> None:
    assert render_value("a/b", {"b": "2", "a": "1"}, "", "") == b'{"a":"1","b":"2"}'


@pytest.mark.parametrize(
    ("field", "template", "reason"),
    [
        ("pasword", "", 'no field "pasword" at a/b, but has "none", "password"'),
        ("none", "", "is empty"),
        ("", "{{.user}}:{{.pasword}}", "pasword"),
        ("", "{{.user}}:{{.none}}", "none"),
        ("", '{{field "x"}}', "missing or empty"),
        ("", "{{base64Decode .password}}", "not in base64"),
        ("", "{{if false}}x{{end}}\n", "gives no text"),
    ],
)
def test_missing_value_is_an_error_without_values(field: str, template: str, reason: str) -> None:
    with pytest.raises(UnusableValue, match=reason) as raised:
        render_value("a/b", FIELDS, field, template)

    assert "hunter2" not in raised.value.message

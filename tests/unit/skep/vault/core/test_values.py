"""From Vault's response to a secret's data."""

from __future__ import annotations

import pytest

from skep.api.compatibility import CompatibilityLevel
from skep.vault.core.responses import VaultResponse
from skep.vault.core.values import UnusableValue, read_fields, render_value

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


@pytest.mark.parametrize(
    "db", [{"pass": "x"}, {"password": ""}, {"password": None}, "", None], ids=repr
)
@pytest.mark.parametrize(
    "action",
    [
        "{{.db.password}}",
        '{{index .db "password"}}',
        '{{index . "db" "password"}}',
        '{{(field "db").password}}',
        '{{printf "%s" .db.password}}',
        '{{printf "%.0s" .db.password}}',
        "{{print .db.password}}",
        "{{.db.password | urlquery}}",
        "{{.db.password | base64Encode}}",
        "{{json .db.password}}",
        "{{$p := .db.password}}{{$p}}",
        "{{or .db.password .db.other}}",
        "{{and .user .db.password}}",
        "{{range .list}}{{.password}}{{end}}",
        '{{define "t"}}{{.}}{{end}}{{template "t" .db.password}}',
    ],
)
def test_no_idiom_prints_a_missing_value(db: object, action: str) -> None:
    fields = {"user": "web", "db": db, "list": [db]}

    with pytest.raises(UnusableValue, match="missing or empty"):
        render_value("a/b", fields, "", "{{.user}}:" + action)


@pytest.mark.parametrize(
    "action",
    [
        "{{with .db.password}}{{.}}{{end}}",
        "{{with .null}}{{.password}}{{end}}",
        "{{with .db}}{{.password}}{{end}}",
        "{{range .db.hosts}}{{.}}{{end}}",
        "{{range .db}}{{.}}{{end}}",
        "{{.db}}",
    ],
)
def test_block_does_not_hide_a_missing_value(action: str) -> None:
    with pytest.raises(UnusableValue, match="the value is missing"):
        render_value("a/b", {"db": {"pass": None}, "null": None}, "", "web:" + action)


@pytest.mark.parametrize(
    ("template", "data"),
    [
        ('{{index . "db-pass"}}', b"a b+"),
        ("a{{if .opt}}b{{end}}{{if .absent.deep}}c{{end}}{{with .opt}}d{{end}}", b"a"),
        ('{{or .opt "x"}}{{or .absent "y"}}{{or (index . "ab-sent") "z"}}', b"xyz"),
        ("{{with .absent}}a{{else}}b{{end}}{{range .absent}}c{{else}}d{{end}}", b"bd"),
        ('{{eq .opt ""}} {{not .absent}} {{len .}} {{.zero}}', b"true true 4 0"),
        ("{{json .}}", b'{"db-pass":"a b+","null":null,"opt":"","zero":0}'),
        ("{{range $k, $v := .}}{{if $v}}{{$k}}={{$v}}{{end}}{{end}}", b"db-pass=a b+"),
        ('{{field "db-pass" | base64Encode}}', b"YSBiKw=="),
        ('{{field "db-pass" | urlEscape}}', b"a%20b%2B"),
    ],
)
def test_fields_are_a_map_whose_keys_can_be_tested(template: str, data: bytes) -> None:
    fields = {"db-pass": "a b+", "opt": "", "null": None, "zero": 0}

    assert render_value("a/b", fields, "", template) == data


@pytest.mark.parametrize(
    "action",
    [
        "{{.db.empty}}",
        "{{.db.empty | urlquery}}",
        "{{with .db.absent}}{{.}}{{end}}",
        "{{with .db.null}}{{.}}{{end}}",
        '{{range index .db "absent"}}{{.}}{{end}}',
    ],
)
def test_older_level_lets_a_nested_field_be_empty_or_skipped(action: str) -> None:
    fields = {"db": {"empty": "", "null": None}}

    assert render_value("a/b", fields, "", "web:" + action, CompatibilityLevel.V0_3) == b"web:"
    with pytest.raises(UnusableValue, match="missing"):
        render_value("a/b", fields, "", "web:" + action, CompatibilityLevel.V0_4)


@pytest.mark.parametrize("action", ["{{.db.absent}}", "{{.db.null}}", "{{.empty}}", "{{.absent}}"])
def test_older_level_prints_no_missing_value(action: str) -> None:
    fields = {"db": {"null": None}, "empty": ""}

    with pytest.raises(UnusableValue, match="missing or empty"):
        render_value("a/b", fields, "", "web:" + action, CompatibilityLevel.V0_3)

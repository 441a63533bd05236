"""Templates of --format work on every value that the API returns."""

from __future__ import annotations

import json

import pytest
from msgspec import Struct

from skep.client.output.templates import render_items


class Row(Struct):
    """An object of a listing."""

    Name: str
    Numbers: list[int]
    Missing: list[str] | None = None


@pytest.mark.parametrize(
    ("template", "line"),
    [
        ('{{join .Numbers ","}}', "1,2"),
        ('{{join .Missing ","}}.', "."),
        ('{{index . "Name"}} {{index . "Numbers" 1}}', "web 2"),
        ("{{len .Missing}} {{len .Numbers}}", "0 2"),
        ('{{index .Missing "key"}}.', "."),
        ("{{upper .Name}} {{title .Name}} {{lower `A`}} {{truncate .Name 1}}", "WEB Web a w"),
        ('{{pad .Name 1 2}}{{split .Name "e"}}{{slice .Numbers 1}}', " web  [w b][2]"),
    ],
)
def test_function_accepts_the_values_of_json(template: str, line: str) -> None:
    assert render_items(template, [Row("web", [1, 2])]) == [line]


@pytest.mark.parametrize(
    ("column", "heading"),
    [
        ("{{.Name}}:{{len .Numbers}}", "NUMBERS"),
        ("{{len .Numbers}} in all", "NUMBERS"),
        ("{{if .Missing}}yes{{else}}no{{end}}", "MISSING"),
    ],
)
def test_heading_names_the_last_field_of_its_column(column: str, heading: str) -> None:
    [first_line, _] = render_items(f"table {column}", [Row("web", [1, 2])])

    assert first_line == heading


def test_large_object_has_no_limit() -> None:
    numbers = list(range(20_000))

    [line] = render_items("{{json .}}", [Row("web", numbers)])

    assert json.loads(line)["Numbers"] == numbers

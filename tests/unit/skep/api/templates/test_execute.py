"""The template language. Expected outputs are those of Go 1.26's text/template."""

from __future__ import annotations

import re

import pytest
from hypothesis import given
from hypothesis import strategies as st

from skep.api.templates.errors import TemplateError
from skep.api.templates.execute import render
from skep.api.templates.limits import Budget
from skep.api.templates.log_functions import LOG_FUNCTIONS
from skep.api.templates.swarm_functions import PLACEHOLDER_FUNCTIONS
from tests.unit.skep.api.templates.samples import DATA, OUTPUTS

ERRORS = [
    ("{{", "t:1: unclosed action"),
    ("\n\n{{shout}}", 't:3: function "shout" not defined'),
    ("{{if 0}}{{shout}}{{end}}", 'function "shout" not defined'),
    ("\n{{.Nam}}", 't:2: executing "t" at <.Nam>: can\'t evaluate field Nam in type main.D'),
    ("{{.Name.Length}}", "can't evaluate field Length in type string"),
    ("{{}}", "missing value for command"),
    ("{{if}}{{end}}", "missing value for if"),
    ("{{if 1}}", "unexpected EOF"),
    ("{{end}}", "unexpected {{end}}"),
    ("{{(1}}", "unclosed left paren"),
    ('{{"a}}', "unterminated quoted string"),
    ("{{/* a }}", "unclosed comment"),
    ("{{break}}", "{{break}} outside {{range}}"),
    ("{{if 1}}{{$x := 1}}{{end}}{{$x}}", 'undefined variable "$x"'),
    ("{{1 | 2}}", "non executable command in pipeline stage 2"),
    ("{{1a}}", "bad number syntax"),
    ("{{9223372036854775808}}", "overflows int"),
    ("{{nil}}", "nil is not a command"),
    ("{{.Name .Name}}", "can't give argument to non-function"),
    ("{{len}}", "wrong number of args for len: want 1 got 0"),
    ("{{upper 1}}", "wrong type for value; expected string; got int"),
    ("{{eq .Name 1}}", "error calling eq: incompatible types for comparison"),
    ("{{index .List 3}}", "error calling index: index out of range"),
    ("{{range .Name}}{{end}}", "range can't iterate over"),
    ('{{template "a"}}', 'template "a" not defined'),
    ('{{define "a"}}1{{end}}{{define "a"}}2{{end}}', "multiple definition"),
]


def _render(source: str) -> str:
    return render("t", source.encode(), DATA, LOG_FUNCTIONS, Budget()).decode()


@pytest.mark.parametrize(("source", "expected"), OUTPUTS)
def test_output_is_that_of_go(source: str, expected: str) -> None:
    assert _render(source) == expected


@pytest.mark.parametrize(("source", "why"), ERRORS)
def test_template_that_go_refuses_is_refused(source: str, why: str) -> None:
    with pytest.raises(TemplateError, match=re.escape(why)):
        _render(source)


@pytest.mark.parametrize(
    ("source", "expected"),
    [
        ('{{join "-" .Name .P.OS "x"}}', "web-linux-x"),
        ('{{join "-" .Labels.none 1}}', "<no value>-1"),
        ('{{join"-".Name"x"}}', "web-x"),
        ("{{ /* comment */ }}x", "x"),
        (r'{{"\/\ud83d\udc1d"}}', "/\N{HONEYBEE}"),
    ],
)
def test_placeholders_of_earlier_releases_keep_their_output(source: str, expected: str) -> None:
    assert render("t", source.encode(), DATA, PLACEHOLDER_FUNCTIONS, Budget()).decode() == expected


@given(st.text().filter(lambda text: "{{" not in text))
def test_text_without_actions_is_unchanged(text: str) -> None:
    assert _render(text) == text

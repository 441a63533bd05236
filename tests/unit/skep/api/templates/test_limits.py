"""Templates take bounded work and memory, and fail only with TemplateError."""

from __future__ import annotations

from contextlib import suppress

import pytest
from hypothesis import given
from hypothesis import strategies as st

from skep.api.templates.errors import LimitError, TemplateError
from skep.api.templates.execute import render
from skep.api.templates.functions import PREDEFINED
from skep.api.templates.limits import DEPTH_LIMIT, TEXT_LIMIT_BYTES, TOKEN_LIMIT, Budget
from skep.api.templates.log_functions import LOG_FUNCTIONS
from tests.support.allocations import allocates_at_most
from tests.unit.skep.api.templates.samples import DATA, OUTPUTS

_OPERANDS = st.sampled_from([
    ".", "$", "$.Name", "$.List", "$.Labels", "$.Labels.none", "$.P", "nil", "true", "0", "1", "-1",
    "999999", "9223372036854775807", "1e308", "2i", "'\\xff'", '""', '"\\xff"', '"%[1]*[1]d"',
    '"%999999v"', '"%#.999x"', '"%q%[1]q"', '"%+c%U"',
])  # fmt: skip
_FUNCTIONS = st.sampled_from([*LOG_FUNCTIONS, *PREDEFINED, "and", "or"])
_EXPRESSIONS = st.recursive(
    _OPERANDS,
    lambda inner: st.builds(
        lambda name, arguments: f"({name} {' '.join(arguments)})",
        _FUNCTIONS,
        st.lists(inner, max_size=3),
    ),
    max_leaves=6,
)
_TEMPLATES = st.recursive(
    _EXPRESSIONS.map(lambda expression: "{{" + expression + "}}"),
    lambda inner: st.builds(
        "{{{{{} {}}}}}{}{{{{end}}}}".format,
        st.sampled_from(["if", "with", "range", "range $k, $v :=", 'block "t"']),
        _EXPRESSIONS,
        inner,
    ),
    max_leaves=3,
)


def _render(source: str, budget: Budget | None = None) -> bytes:
    return render("t", source.encode(), DATA, LOG_FUNCTIONS, budget or Budget())


@pytest.mark.parametrize(
    ("source", "limit"),
    [
        ("{{1}}" * TOKEN_LIMIT, "10000 tokens"),
        ("{{" + ".a" * 500_000 + "}}", "10000 tokens"),
        ("{{range 9223372036854775807}}{{end}}", "20000 steps"),
        ('{{"a"' + '|printf "%q"' * 40 + "}}", "20000 steps"),
        ('{{"a"' + '|printf "%[1]s%[1]s"' * 40 + "}}", "8388608 bytes"),
        ('{{pad "a" 9223372036854775807 0}}', "8388608 bytes"),
        ("{{range 999}}" + "x" * 100_000 + "{{end}}", "8388608 bytes"),
        ("{{" + "(" * 2000 + "}}", "100 levels"),
        ("{{if 1}}" * 2000, "100 levels"),
        ('{{define "a"}}{{template "a"}}{{end}}{{template "a"}}', "100 levels"),
    ],
    ids=lambda text: text[:30],
)
def test_refusal_names_the_limit(source: str, limit: str) -> None:
    with allocates_at_most(), pytest.raises(LimitError, match=f"the limit is {limit}"):
        _render(source)


def test_nesting_up_to_the_limit_works() -> None:
    assert _render("{{" + "(or " * DEPTH_LIMIT + "1" + ")" * DEPTH_LIMIT + "}}") == b"1"
    assert _render("{{if 1}}" * DEPTH_LIMIT + "1" + "{{end}}" * DEPTH_LIMIT) == b"1"


def test_unclosed_braces_are_refused_at_the_first() -> None:
    budget = Budget()

    with pytest.raises(TemplateError, match=r'unexpected "\{"'):
        _render("{" * 1_000_000, budget)

    assert budget.tokens < 10


def test_stored_template_may_be_larger_than_the_limit() -> None:
    output = _render("{{.Name}} " * TOKEN_LIMIT, Budget(is_stored=True))

    assert output == b"web " * TOKEN_LIMIT


def test_loops_of_a_stored_template_are_limited() -> None:
    with pytest.raises(LimitError):
        _render("{{range 999999999}}{{end}}", Budget(is_stored=True))


@given(_TEMPLATES)
def test_any_template_is_rendered_within_its_budget_or_refused(source: str) -> None:
    budget = Budget()

    with allocates_at_most(), suppress(TemplateError):
        output = _render(source, budget)
        assert len(output) <= budget.text_bytes <= TEXT_LIMIT_BYTES


@given(st.sampled_from(OUTPUTS), st.integers(0, 80), st.integers(0, 3), st.binary(max_size=3))
def test_any_damaged_template_is_rendered_or_refused(
    case: tuple[str, str], start: int, length: int, inserted: bytes
) -> None:
    source = case[0].encode()

    with suppress(TemplateError):
        damaged = source[:start] + inserted + source[start + length :]
        render("t", damaged, DATA, LOG_FUNCTIONS, Budget())

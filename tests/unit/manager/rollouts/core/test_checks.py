"""Checks are split at their comparison, sent as written, and parsed within limits."""

from __future__ import annotations

import re
from contextlib import suppress

import pytest
from hypothesis import given
from hypothesis import strategies as st

from manager.rollouts.core.checks import (
    MAX_OPERATORS,
    parse_check,
    substitute_task_names,
    validate_check,
)
from manager.state.objects.rollout import Check
from manager.state.objects.task import Task
from skep.api.cluster_errors import InvalidSpec
from skep.api.ids import new_object_id

OPERANDS = [
    r'x{code=~"5\\d\\d"}',
    "max_over_time(rate(x[10s])[1m:])",
    r'x{a=~"10\\.0\\..*", b!="b\"c<"}',
    'sum by ("service.name") (x{"k.l"="m"})',
    "rate(x[1m30s500ms])",
    r"x{a=~`5\d\d`}",
    r"x{a='it\'s > #1'}",
    r'x{a=~"\\Q(\\E[(]\\("}',
    "sum(x > 1) / (y or vector(1))",
    "on_time + boolean",
    "sum(x # a < b\n)",
    "(1e-3)",
]


def parse(text: str) -> Check:
    validate_check("label", text)
    return parse_check("label", "name", text)


@given(
    st.sampled_from(OPERANDS),
    st.sampled_from(["<", "<=", ">", ">=", "==", "!="]),
    st.sampled_from(OPERANDS[:-1]),
    st.sampled_from(["", " ", "\n"]),
)
def test_operands_stay_as_written(left: str, comparison: str, right: str, gap: str) -> None:
    text = gap.join((left, comparison, right))

    assert parse(text) == Check("name", left, comparison, right)


@pytest.mark.parametrize("modifiers", ["bool", "on(a)", "bool ignoring (a, b) group_left(c)"])
@pytest.mark.parametrize("right", ["y", "(y + 1)"])
def test_modifiers_of_the_comparison_belong_to_no_operand(modifiers: str, right: str) -> None:
    assert parse(f"x < {modifiers} {right}") == Check("name", "x", "<", right)


def test_last_comparison_is_the_outermost() -> None:
    assert parse("x > 0 < 5") == Check("name", "x > 0", "<", "5")


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("x < 1 or y < 2", "expected a comparison"),
        (r'x{a=~"5\d"} < 1', "double the backslash"),
        ('x{a=~"(5"} < 1', "unbalanced parentheses"),
        ('x{a="5} < 1', "unterminated quoted string"),
        ("x offset 1e300 < 1", "out of range"),
        ("x+" * MAX_OPERATORS + "x < 1", "at most 50 operators"),
        ("(" * 2000 + "x" + ")" * 2000 + " < 1", "at most 50 operators"),
        ("x or " * 500 + "x < 1", "at most 50 operators"),
    ],
    ids=range(8),
)
def test_invalid_check_is_refused_with_the_reason(text: str, message: str) -> None:
    with pytest.raises(InvalidSpec, match=message):
        parse(text)


def test_regular_expressions_are_not_compiled() -> None:
    """If compiled, this one would exceed the parser's memory limit."""
    assert parse(r'x{a=~"(\\w{1000}){1000}"} < 1').right == "1"


TOKENS = [*"x1()[]{}<>=!~\"'`#\\,:@+-. \n", "1m", "1e300", "NaN", "sum", "bool", "on", " offset "]


@given(st.lists(st.sampled_from(TOKENS), max_size=30), st.integers(1, 300))
def test_any_text_is_split_or_refused(tokens: list[str], repeats: int) -> None:
    with suppress(InvalidSpec):
        check = parse(("".join(tokens) * repeats)[:4000] + " < 1")
        assert check.left
        assert check.right


def test_names_of_a_thousand_tasks_fit_into_a_query_and_match_only_them() -> None:
    tasks = [Task(id=new_object_id(), service_name="web", slot=n) for n in range(1, 1002)]

    pattern = substitute_task_names("$canary", tasks[1:], [])

    assert len(pattern) < 10_000
    assert [task for task in tasks if not re.fullmatch(pattern, task.name)] == tasks[:1]

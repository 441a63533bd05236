"""Query arguments with Docker's meaning."""

from __future__ import annotations

from urllib.parse import parse_qsl

import pytest

from skep.api.errors import InvalidArgument
from skep.api.http.query import Arguments, parse_pairs


def _arguments(text: str) -> Arguments:
    return Arguments(parse_pairs(text.encode()))


@pytest.mark.parametrize("value", ["1", "true", "True", "t", "yes", "anything"])
def test_most_values_are_true(value: str) -> None:
    assert _arguments(f"all={value}").boolean("all")


@pytest.mark.parametrize("value", ["", "0", "no", "false", "False", "none", "%20"])
def test_few_values_are_false(value: str) -> None:
    assert not _arguments(f"all={value}").boolean("all", default=True)


def test_default_applies_to_absent_argument() -> None:
    assert _arguments("").boolean("stdout", default=True)
    assert _arguments("t=").integer("t", 10) == 10


@pytest.mark.parametrize("value", ["x", "1.5", "1e3", "9" * 30, "9223372036854775808", "٣"])
def test_invalid_integer_is_rejected_with_argument_name(value: str) -> None:
    with pytest.raises(InvalidArgument, match="limit"):
        _arguments(f"limit={value}").integer("limit")


@pytest.mark.parametrize(
    ("value", "expected"),
    [
        ("0", 0),
        ("1136073600", 1136073600_000000000),
        ("1136073600.000000001", 1136073600_000000001),
        ("1136073600.5", 1136073600_500000000),
        ("-1.5", -1_500000000),
        ("", None),
    ],
)
def test_time_is_read_to_the_nanosecond(value: str, expected: int | None) -> None:
    assert _arguments(f"since={value}").timestamp_ns("since") == expected


@pytest.mark.parametrize("value", ["x", "1.x", "1e9", "nan", "1" * 40])
def test_invalid_timestamp_is_rejected_with_argument_name(value: str) -> None:
    with pytest.raises(InvalidArgument, match="since"):
        _arguments(f"since={value}").timestamp_ns("since")


def test_first_value_of_a_repeated_argument_counts() -> None:
    arguments = _arguments("name=a&name=b&all=0&all=1&t=1&t=2")

    assert (arguments.text("name"), arguments.boolean("all"), arguments.integer("t")) == (
        "a",
        False,
        1,
    )
    assert arguments.texts("name") == ["a", "b"]


def test_arguments_of_newer_versions_are_ignored() -> None:
    arguments = _arguments("old=1&new=1").drop_newer_than((1, 41), {"old": (1, 41), "new": (1, 42)})

    assert ("old" in arguments, "new" in arguments) == (True, False)


def test_strict_boolean_accepts_only_go_literals() -> None:
    """`rotateWorkerToken=f` must not rotate the token."""
    arguments = _arguments("a=T&b=f&c=&d=no")

    assert [arguments.strict_boolean(name) for name in "abce"] == [True, False, False, False]
    with pytest.raises(InvalidArgument, match="invalid value for d: no"):
        arguments.strict_boolean("d")


@pytest.mark.parametrize("text", ["a=1&a=2", "a&&b=", "=1&a==2;b", "a=%26+b", "a=\xe4"])
def test_query_is_split_as_by_the_standard_library(text: str) -> None:
    assert parse_pairs(text.encode("latin-1")) == parse_qsl(text, keep_blank_values=True)

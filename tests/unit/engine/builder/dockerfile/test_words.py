"""Splitting instructions into words and flags. Source: the Dockerfile reference."""

from __future__ import annotations

import pytest

from engine.builder.dockerfile.errors import suggest
from engine.builder.dockerfile.words import (
    FlagSpec,
    parse_flags,
    parse_json_array,
    split_at_whitespace,
    split_flags,
    split_words,
)
from skep.api.errors import InvalidArgument


def test_quotes_and_escapes_keep_words_together() -> None:
    assert split_words('a" b"  \'c \\\'\td\\ e f" ') == ['a" b"', "'c \\'", "d\\ e", 'f" ']
    assert split_words("a` b c\\", "`") == ["a` b", "c\\"]


def test_copy_arguments_split_at_whitespace_despite_quotes() -> None:
    assert split_at_whitespace('"a b"\t c ') == ['"a', 'b"', "c"]


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ('["a", "\\u00e9"]', ["a", "é"]),
        ('["a"] # and more', ["a"]),
        ("[]", []),
        ("['a']", None),
        ("a", None),
        ("[" * 100_000, None),
        ('["\\ud800"]', ["\ufffd"]),
    ],
)
def test_json_form_is_an_array_of_strings(text: str, expected: list[str] | None) -> None:
    assert parse_json_array(text) == expected


def test_json_array_with_non_strings_is_rejected() -> None:
    with pytest.raises(InvalidArgument):
        parse_json_array('["a", 1]')


def test_flags_end_at_the_first_argument() -> None:
    assert split_flags('--a="b c" --d x --e') == (["--a=b c", "--d"], "x --e")
    assert split_flags("--a -- --b") == (["--a"], "--b")


def test_string_list_and_boolean_flags_are_parsed() -> None:
    spec = FlagSpec(strings=["a"], lists=["b"], booleans=["c", "d"])

    flags = parse_flags(["--a=1", "--b=2", "--b=3", "--c"], spec)

    assert (
        flags.get("a"),
        flags.get_all("b"),
        flags.get_bool("c"),
        flags.get_bool("d"),
    ) == ("1", ("2", "3"), True, None)


@pytest.mark.parametrize(
    ("word", "expected"),
    [("RUNN", "RUN"), ("EVN", "ENV"), ("RUN", ""), ("OTHER", ""), ("", "")],
)
def test_similar_words_are_suggested(word: str, expected: str) -> None:
    hint = suggest(word, ["RUN", "ENV", "EXPOSE"])

    assert (f" (did you mean {expected}?)" if expected else "") == hint

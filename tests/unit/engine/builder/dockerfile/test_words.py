"""Words, flags and pairs of instructions as written. Source: the Dockerfile reference."""

from __future__ import annotations

import pytest

from api.errors import InvalidArgument
from engine.builder.dockerfile.flags import FlagNames, read_flags
from engine.builder.dockerfile.suggest import suggest
from engine.builder.dockerfile.words import json_words, split, split_at_blanks, take_flags


def test_quotes_and_escapes_keep_words_together() -> None:
    assert ['a" b"', "'c \\'", "d\\ e", 'f" '] == split('a" b"  \'c \\\'\td\\ e f" ')
    assert ["a` b", "c\\"] == split("a` b c\\", "`")


def test_blanks_alone_part_the_words_of_copy() -> None:
    assert ['"a', 'b"', "c"] == split_at_blanks('"a b"\t c ')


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
def test_json_form_is_a_list_of_texts(text: str, expected: list[str] | None) -> None:
    assert expected == json_words(text)


def test_list_of_other_things_is_refused() -> None:
    with pytest.raises(InvalidArgument):
        json_words('["a", 1]')


def test_flags_end_at_the_first_other_word() -> None:
    assert (["--a=b c", "--d"], "x --e") == take_flags('--a="b c" --d x --e')
    assert (["--a"], "--b") == take_flags("--a -- --b")


def test_flags_have_one_value_several_or_none() -> None:
    known = FlagNames(texts=["a"], lists=["b"], switches=["c", "d"])

    flags = read_flags(["--a=1", "--b=2", "--b=3", "--c"], known)

    assert ("1", ("2", "3"), True, None) == (
        flags.text("a"),
        flags.texts("b"),
        flags.switch("c"),
        flags.switch("d"),
    )


@pytest.mark.parametrize(
    ("word", "expected"),
    [("RUNN", "RUN"), ("EVN", "ENV"), ("RUN", ""), ("OTHER", ""), ("", "")],
)
def test_near_words_are_suggested(word: str, expected: str) -> None:
    found = suggest(word, ["RUN", "ENV", "EXPOSE"])

    assert (f" (did you mean {expected}?)" if expected else "") == found

"""Variable expansion. Source: the Dockerfile reference, "Environment replacement"."""

from __future__ import annotations

import contextlib

import pytest
from hypothesis import given
from hypothesis import strategies as st

from engine.builder.dockerfile.expand import expand
from skep.api.errors import InvalidArgument

VARIABLES = {"FOO": "xxyy", "EMPTY": "", "PATH": "/tmp/tmp/a*b.txt", "STAR": "\\*"}


@pytest.mark.parametrize(
    ("word", "expected"),
    [
        ("a${FOO}b$FOO", "axxyybxxyy"),
        ("$NOT-$1$10x$@", "-x"),
        ("$FOO_ ${EMPTY}.", " ."),
        ("'$FOO' \"$FOO\" \\$FOO", "$FOO xxyy $FOO"),
        ('"\\$ \\" \\\\ \\n"', '$ " \\ \\n'),
        ("${NOT-a}${EMPTY-b}${EMPTY:-c}${FOO:-d}", "acxxyy"),
        ("${NOT+a}${EMPTY+b}${EMPTY:+c}${FOO:+d$FOO}", "bdxxyy"),
        ("${FOO?no}${EMPTY?no}", "xxyy"),
        ("${NOT:-${FOO}${NOT:-'}'}}", "xxyy}"),
        ("${FOO#x}", "xyy"),
        ("${FOO#*x}", "xyy"),
        ("${FOO##*x}", "yy"),
        ("${FOO#?}", "xyy"),
        ("${FOO%y}", "xxy"),
        ("${FOO%%y*}", "xx"),
        ("${FOO%%z}", "xxyy"),
        ("${FOO#}${FOO%}", "xxyyxxyy"),
        ("${PATH%.txt}", "/tmp/tmp/a*b"),
        ("${PATH##*/}", "a*b.txt"),
        ("${PATH/tmp/x}", "/x/tmp/a*b.txt"),
        ("${PATH//tmp/x}", "/x/x/a*b.txt"),
        ("${PATH/\\/tmp/}", "/tmp/a*b.txt"),
        ("${PATH//\\//\\/}", "\\/tmp\\/tmp\\/a*b.txt"),
        ("${PATH/$STAR/-}", "/tmp/tmp/a-b.txt"),
        ("${FOO//x*/$EMPTY}", ""),
        ("${NOT/a/b}", ""),
        ("a\\", "a"),
        ("$", "$"),
    ],
)
def test_substitutions_follow_the_reference(word: str, expected: str) -> None:
    assert expand(word, VARIABLES) == expected


@pytest.mark.parametrize(
    ("word", "message"),
    [
        ("${FOO", "syntax error: missing '}'"),
        ("${}", "syntax error: bad substitution"),
        ("${FOO:#x}", "unsupported modifier (:) in substitution"),
        ("${FOO=x}", "unsupported modifier (=) in substitution"),
        ("${FOO//x}", "syntax error: missing '/'"),
        ("${NOT?}", "NOT: is not allowed to be unset"),
        ("${EMPTY:?say $FOO}", "EMPTY: say xxyy"),
        ("'a", "unexpected end of statement while looking for matching single-quote"),
        ('"a', "unexpected end of statement while looking for matching double-quote"),
        ("${NOT:-" * 5000, "substitutions are nested too deeply"),
    ],
)
def test_invalid_substitution_has_buildkit_error_message(word: str, message: str) -> None:
    with pytest.raises(InvalidArgument) as caught:
        expand(word, VARIABLES)

    assert caught.value.message.endswith(message)


def test_substitutions_nest_128_levels_deep_and_no_deeper() -> None:
    def nest(depth):
        return '${NOT:-"' * depth + "x" + '"}' * depth

    assert expand(nest(128) * 2, VARIABLES) == "xx"
    with pytest.raises(InvalidArgument, match="nested too deeply"):
        expand(nest(129), VARIABLES)


def test_backtick_can_be_the_escape_character() -> None:
    assert expand("c:\\$FOO `$FOO", VARIABLES, "`") == "c:\\xxyy $FOO"


def test_here_documents_keep_their_quotes() -> None:
    text = 'it\'s "$FOO" \\$FOO \\\\\n'

    assert expand(text, VARIABLES, keep_quotes=True) == 'it\'s "xxyy" $FOO \\\n'


def test_undefined_variables_are_collected() -> None:
    undefined: set[str] = set()

    expand("$A ${B:-$C} $FOO ${D#x}", VARIABLES, undefined=undefined)

    assert undefined == {"A", "B", "C", "D"}


def test_expansion_size_is_limited() -> None:
    """Each ENV may double the last one."""

    def doubled(value: str, times: int) -> str:
        return doubled(expand("$A$A", {"A": value}), times - 1) if times else value

    with pytest.raises(InvalidArgument, match="the result is too long"):
        doubled("x" * 1000, 30)


def test_patterns_take_linear_time() -> None:
    """A backtracking matcher would not return."""
    assert expand(f"${{A#{'*a' * 100}b}}", {"A": "a" * 5000}) == "a" * 5000


@given(st.lists(st.sampled_from([*"$A{}:-+?#%/\\'\"* ", "${A", "$A"]), max_size=20).map("".join))
def test_any_word_is_expanded_or_rejected(word: str) -> None:
    with contextlib.suppress(InvalidArgument):
        expand(word, {"A": "a/b"})

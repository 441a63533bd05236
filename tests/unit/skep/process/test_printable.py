"""Untrusted text cannot control a terminal, or flood a message."""

from hypothesis import given
from hypothesis import strategies as st

from skep.process.printable import escape_control_characters, sanitize_line


def test_sanitized_line_keeps_the_words_apart():
    assert sanitize_line(" access\r\n\tdenied\x1b[2J ") == "access denied [2J"


def test_shortened_line_ends_with_dots():
    assert [sanitize_line(text, 3) for text in ("abc", "abcd")] == ["abc", "abc..."]


def test_escaped_name_differs_from_the_name_that_it_imitates():
    assert escape_control_characters("ré\u200blease\n") == "ré\\u200blease\\n"


@given(st.text())
def test_results_are_printable(text):
    assert (sanitize_line(text) + escape_control_characters(text)).isprintable()

"""The output that a revision keeps is short, printable, and free of the task's secrets."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from manager.stacks.core.masking import (
    MAX_LINE_LENGTH,
    MAX_LINES,
    MAX_TEXT_LENGTH,
    list_secret_texts,
    summarize_output,
)


def summarize(output: bytes, *secrets: bytes) -> str:
    return summarize_output(output, list_secret_texts(secrets))


@pytest.mark.parametrize(
    ("secret", "output", "expected"),
    [
        (b"hunter2\n", b"a hunter2 b hunter2", "a *** b ***"),
        (b"42", b"pin 42", "pin ***"),
        (b"p@ss/word", b"db://u:p%40ss%2Fword@db", "db://u:***@db"),
        (b"hunter2", b"Basic aHVudGVyMg==", "Basic ***=="),
        (b'a"b\\cd', b'{"password": "a\\"b\\\\cd"}', '{"password": "***"}'),
        (b"A=first one\nexport B='second' # x\n", b"first one, second", "***, ***"),
        (b'A="say \\"hello\\""\n', b'got say "hello"', "got ***"),
        (b'{"user":"shop","password":"hunter2"}', b"bad hunter2", "bad ***"),
        (b"postgres://shop:hunter2@db/shop", b"bad hunter2", "bad ***"),
        (b"-----BEGIN\nAAAABBBB\nCCCCDDDD\n", b"CCCCDDDD\r\nend", "***\nend"),
        (b"hunter2", b"hun\x1b[31mter2", "***"),
        (b"", b"token eyJhbGciOiJSUzI1NiJ9.eyJzdWIi.c2ln sent", "token *** sent"),
    ],
)
def test_secret_is_masked(secret: bytes, output: bytes, expected: str) -> None:
    assert summarize(output, secret) == expected


def test_overlapping_secrets_leave_no_rest() -> None:
    assert summarize(b"<abcdefgh>", b"abcde", b"defgh") == "<***>"


def test_secret_at_the_cut_of_a_line_leaves_no_start() -> None:
    start = "." * (MAX_LINE_LENGTH - 4)

    assert summarize(f"{start}hunter2 and more".encode(), b"hunter2") == f"{start}***..."


def test_last_lines_are_kept() -> None:
    output = "".join(f"{number}\n" for number in range(100)).encode()

    assert summarize(output).split("\n") == [*map(str, range(100 - MAX_LINES, 100))]


@given(st.lists(st.binary(max_size=30)), st.integers(1, 100), st.binary(max_size=20))
def test_result_is_short_and_printable(lines: list[bytes], repeat: int, secret: bytes) -> None:
    text = summarize(b"\n".join(line * repeat for line in lines), secret)

    assert len(text) <= MAX_TEXT_LENGTH + MAX_LINES
    assert text.replace("\n", "").isprintable()

"""Parse and detect detach keys."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from engine.containers.core.detach_keys import DetachFilter, parse_detach_keys
from skep.api.errors import InvalidArgument


@pytest.mark.parametrize(
    ("text", "expected"),
    [("", b"\x10\x11"), ("ctrl-p,ctrl-q", b"\x10\x11"), ("a,ctrl-@", b"a\0"), ("ctrl-[", b"\x1b")],
)
def test_detach_keys_are_parsed_to_bytes(text: str, expected: bytes) -> None:
    """Engine API, detachKeys."""
    assert parse_detach_keys(text) == expected


@pytest.mark.parametrize("text", ["ctrl-", "ctrl-A1", "é", "ab", "a,,b", "ctrl-!"])
def test_unknown_keys_are_refused(text: str) -> None:
    """A sequence that can never be typed must not be accepted silently."""
    with pytest.raises(InvalidArgument, match="Invalid detach keys"):
        parse_detach_keys(text)


def test_sequence_is_detected_across_reads_and_not_forwarded() -> None:
    """Each key arrives separately; the process must not see the first one."""
    detach = DetachFilter(b"\x10\x11")

    assert detach.feed(b"ls\x10") == (b"ls", False)
    assert detach.feed(b"\x11rest") == (b"", True)


def test_partial_match_is_forwarded_once_it_fails() -> None:
    """ctrl-p by itself is a shell key binding."""
    detach = DetachFilter(b"\x10\x11")

    assert detach.feed(b"\x10") == (b"", False)
    assert detach.feed(b"\x10a") == (b"\x10\x10a", False)


@given(st.lists(st.binary(max_size=5)), st.binary(min_size=1, max_size=3))
def test_input_before_the_sequence_is_forwarded_unchanged(
    chunks: list[bytes], sequence: bytes
) -> None:
    detach = DetachFilter(sequence)
    passed, is_detached = b"", False
    for chunk in chunks:
        if not is_detached:
            more, is_detached = detach.feed(chunk)
            passed += more
    passed += detach.finish()
    typed = b"".join(chunks)

    assert is_detached == (sequence in typed)
    assert passed == typed.split(sequence, 1)[0]

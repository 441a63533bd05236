"""Signals by name and number."""

from __future__ import annotations

import signal

import pytest

from skep.api.errors import InvalidArgument
from skep.api.signals import parse_signal


@pytest.mark.parametrize(
    ("text", "number"),
    [("KILL", 9), ("SIGTERM", 15), ("sigint", 2), ("9", 9), ("RTMIN", 34), ("SIGRTMIN+3", 37),
     ("RTMAX-1", 63), ("64", 64)],
)  # fmt: skip
def test_signal_names_and_numbers_are_parsed(text: str, number: int) -> None:
    assert number == parse_signal(text)


@pytest.mark.parametrize("text", ["", "0", "65", "-9", "SIGNOSUCH", "9" * 10_000, "\u0663", "9 "])
def test_invalid_signals_are_refused(text: str) -> None:
    with pytest.raises(InvalidArgument, match="invalid signal"):
        parse_signal(text)


def test_signals_have_the_numbers_of_linux() -> None:
    numbers = {member.name: int(member) for member in signal.Signals}

    assert {name: parse_signal(name) for name in numbers} == numbers

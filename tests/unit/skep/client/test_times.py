"""Times on the command line."""

from __future__ import annotations

import argparse
import time

import pytest

from skep.client.times import parse_since


@pytest.mark.parametrize(
    ("text", "unix_time"),
    [
        ("", ""),
        ("1700000000.5", "1700000000.5"),
        ("10m", "400.000000"),
        ("0s", "1000.000000"),
        ("1h", "0.000000"),
        ("1970-01-01T01:01:00+01:00", "60.000000"),
    ],
)
def test_since_becomes_a_unix_time_that_is_not_negative(
    text: str, unix_time: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(time, "time", lambda: 1000.0)

    assert parse_since(text) == unix_time


@pytest.mark.parametrize("text", ["yesterday", "-5m", "2026-13-01"])
def test_since_rejects_other_text(text: str) -> None:
    with pytest.raises(argparse.ArgumentTypeError, match="is not a time"):
        parse_since(text)

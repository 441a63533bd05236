"""Times on the command line."""

from __future__ import annotations

import argparse
import time
from types import SimpleNamespace

import pytest

from skep.client.times import parse_point_in_time, parse_since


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


@pytest.mark.parametrize(
    "text",
    ["2026-01-31T12:00:00Z", "2026-01-31 12:00:00 UTC", "2026-01-31 13:00+01:00", "1769860800"],
)
def test_point_in_time_includes_its_whole_second(text) -> None:
    assert parse_point_in_time(text) == "2026-01-31T12:00:00.999999+00:00"


@pytest.mark.parametrize("text", ["2d", "48h", "2 days ago"])
def test_point_in_time_counts_a_duration_back_from_now(text, monkeypatch) -> None:
    monkeypatch.setattr("skep.client.times.time", SimpleNamespace(time=lambda: 1769860800.5))

    assert parse_point_in_time(text) == "2026-01-29T12:00:00.500000+00:00"


@pytest.mark.parametrize("text", ["", "yesterday", "12", "2026-13-01", "-2h"])
def test_invalid_point_in_time_is_refused(text) -> None:
    with pytest.raises(argparse.ArgumentTypeError, match="is not a time"):
        parse_point_in_time(text)

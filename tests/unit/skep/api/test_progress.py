"""The progress messages that the Docker CLI renders."""

from __future__ import annotations

import json

from hypothesis import given
from hypothesis import strategies as st

from skep.api.progress import (
    error_line,
    human_size,
    layer_status_line,
    progress_line,
    render_bar,
    status_line,
)


def test_lines_have_dockers_fields_in_its_order() -> None:
    """Some clients compare text."""
    assert (
        status_line("Pulling from a", "latest") == b'{"status":"Pulling from a","id":"latest"}\r\n'
    )
    assert status_line("Digest: x") == b'{"status":"Digest: x"}\r\n'
    assert (
        layer_status_line("Waiting", "a")
        == b'{"status":"Waiting","progressDetail":{},"id":"a"}\r\n'
    )
    line = progress_line("Downloading", "a", 5, 10)
    assert list(json.loads(line)) == ["status", "progressDetail", "progress", "id"]
    assert error_line("no") == b'{"errorDetail":{"message":"no"},"error":"no"}\r\n'


def test_bar_for_half_complete_and_unknown_total() -> None:
    assert render_bar(5, 10) == "[" + "=" * 25 + ">" + " " * 24 + "]       5B/10B"
    assert render_bar(10, 10) == "[" + "=" * 50 + "]      10B/10B"
    assert render_bar(1500, 0) == "   1.5kB"


def test_sizes_are_decimal_with_four_significant_digits() -> None:
    assert [human_size(size) for size in (0, 999, 1000, 1_234_000, 12_000_000_000)] == [
        "0B",
        "999B",
        "1kB",
        "1.234MB",
        "12GB",
    ]


@given(st.integers(0, 1 << 50), st.integers(1, 1 << 50))
def test_the_bar_never_changes_its_width(current: int, total: int) -> None:
    """A line that grows would break the terminal."""
    bar = render_bar(current, total)

    assert bar.index("]") == 51

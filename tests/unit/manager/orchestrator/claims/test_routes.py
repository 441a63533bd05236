"""The warnings of a move or a release fit into one header."""

from __future__ import annotations

from urllib.parse import unquote

import pytest

from manager.orchestrator.claims.routes import respond_with_warnings
from skep.api.types.data.claims import WARNING_HEADER


@pytest.mark.parametrize(
    ("warnings", "lines"),
    [("abcde", [*"abcde"]), ("abcdefg", [*"abcde", "further warnings, not shown: 2"])],
)
def test_warnings_past_the_fifth_are_counted(warnings: str, lines: list[str]) -> None:
    response = respond_with_warnings([*warnings])

    assert unquote(response.headers[WARNING_HEADER]).splitlines() == lines

"""Filters of image lists."""

from __future__ import annotations

import contextlib

from hypothesis import given
from hypothesis import strategies as st

from engine.core.timestamps import parse_until
from engine.images.core.image_filters import (
    matches_reference,
    parse_created_ns,
    parse_until_filter,
)
from skep.api.errors import InvalidArgument
from skep.api.filters import passes_label_filters
from skep.api.references import parse_normalized


def test_reference_filter_matches_shell_globs() -> None:
    """A star stops at a slash."""
    name = parse_normalized("registry.io:5000/team/app:1")

    assert matches_reference(name, ["registry.io:5000/*/app"])
    assert matches_reference(name, ["*/*/app:[0-9]"])
    assert not matches_reference(name, ["*app"])
    assert matches_reference(parse_normalized("busybox:latest"), ["busy*"])


@given(pattern=st.text("ab*?[]\\-/!^", max_size=12))
def test_any_pattern_matches_or_is_rejected(pattern: str) -> None:
    with contextlib.suppress(InvalidArgument):
        matches_reference(parse_normalized("a/b:1"), [pattern])


def test_label_and_until_filters_select_images() -> None:
    labels, created = {"k": "v"}, parse_created_ns("2026-01-01T00:00:00Z")

    assert passes_label_filters(labels, {"label": ["k"], "label!": ["k=w"]})
    assert not passes_label_filters(labels, {"label": ["k=w"]})
    assert created == parse_until_filter({"until": ["1h"]}, created + 3600 * 10**9)
    assert parse_until_filter({}, created) is None
    assert parse_until("1h30m", 5400 * 10**9) == 0

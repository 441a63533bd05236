"""Paths of entries."""

from __future__ import annotations

from hypothesis import given
from hypothesis import strategies as st

from engine.adapters.unpacking import tar
from engine.adapters.unpacking.applier import clean_path


@given(path=st.lists(st.sampled_from(["..", ".", "", "a", "b"])).map("/".join))
def test_a_clean_path_stays_inside(path: str) -> None:
    """Relative, without `..`, or refused."""
    try:
        found = clean_path(path.encode())
    except tar.TarError:
        return
    assert not found.startswith(b"/")
    assert b".." not in found.split(b"/")

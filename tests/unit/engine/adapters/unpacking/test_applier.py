"""Normalization of the paths of tar entries."""

from __future__ import annotations

from hypothesis import given
from hypothesis import strategies as st

from engine.adapters.unpacking import tar
from engine.adapters.unpacking.applier import clean_path


@given(path=st.lists(st.sampled_from(["..", ".", "", "a", "b"])).map("/".join))
def test_clean_path_stays_inside_the_root(path: str) -> None:
    try:
        cleaned = clean_path(path.encode())
    except tar.TarError:
        return
    assert not cleaned.startswith(b"/")
    assert b".." not in cleaned.split(b"/")

"""Freeze and thaw containers through cgroup files."""

from __future__ import annotations

from pathlib import Path

from engine.runtime.adapters.cgroup import set_frozen


def test_cgroup_v1_writes_frozen_and_thawed(tmp_path: Path) -> None:
    state = tmp_path / "freezer.state"
    state.write_text("THAWED")

    assert set_frozen({"freezer": str(tmp_path), "memory": "/nosuch"}, frozen=True)
    assert state.read_text() == "FROZEN"
    assert set_frozen({"freezer": str(tmp_path)}, frozen=False)
    assert state.read_text() == "THAWED"


def test_cgroup_v2_waits_for_the_frozen_event(tmp_path: Path) -> None:
    """`cgroup.freeze` takes the request, and `cgroup.events` confirms it."""
    (tmp_path / "cgroup.events").write_text("populated 1\nfrozen 1\n")

    assert set_frozen({"": str(tmp_path)}, frozen=True)
    assert (tmp_path / "cgroup.freeze").read_text() == "1"


def test_freeze_timeout_thaws_the_cgroup(tmp_path: Path) -> None:
    """The caller then falls back to the runtime."""
    (tmp_path / "cgroup.events").write_text("populated 1\nfrozen 0\n")

    assert not set_frozen({"": str(tmp_path)}, frozen=True)
    assert (tmp_path / "cgroup.freeze").read_text() == "0"


def test_missing_cgroup_is_a_failure() -> None:
    """The kernel may lack a freezer, or the cgroup may be gone."""
    assert not set_frozen({}, frozen=True)
    assert not set_frozen({"freezer": "/nosuch"}, frozen=True)

"""Digests that are kept on disk, while several builds use the folder."""

from __future__ import annotations

from pathlib import Path

from engine.builder.fileops.hash_cache import forget_gone


def test_cleaning_leaves_other_builds_alone(tmp_path: Path) -> None:
    (tmp_path / "kept").write_text(f"{tmp_path}\n")
    (tmp_path / "gone").write_text(f"{tmp_path}/removed\n")
    (tmp_path / "being-written.1-2").touch()
    (tmp_path / "deleted-meanwhile").symlink_to("nothing")

    forget_gone(tmp_path)

    assert {"kept", "being-written.1-2"} == {it.name for it in tmp_path.iterdir() if it.exists()}

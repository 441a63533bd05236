"""The on-disk hash cache, shared by concurrent builds."""

from __future__ import annotations

from pathlib import Path

from engine.builder.fileops.hash_cache import remove_stale_files


def test_cleanup_removes_stale_files_but_not_temporary_ones(tmp_path: Path) -> None:
    (tmp_path / "kept").write_text(f"{tmp_path}\n")
    (tmp_path / "gone").write_text(f"{tmp_path}/removed\n")
    (tmp_path / "being-written.1-2").touch()
    (tmp_path / "deleted-meanwhile").symlink_to("nothing")

    remove_stale_files(tmp_path)

    assert {path.name for path in tmp_path.iterdir() if path.exists()} == {
        "kept",
        "being-written.1-2",
    }

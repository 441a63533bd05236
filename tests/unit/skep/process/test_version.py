"""The source revision of a checkout."""

from __future__ import annotations

from pathlib import Path

import pytest

from skep.process.version import revision

COMMIT = "0123456789abcdef"


@pytest.mark.parametrize(
    "files",
    [
        {"HEAD": COMMIT},
        {"HEAD": "ref: refs/heads/main\n", "refs/heads/main": f"{COMMIT}\n"},
        {"HEAD": "ref: refs/heads/main\n", "packed-refs": f"# pack\n{COMMIT} refs/heads/main\n"},
    ],
)
@pytest.mark.parametrize("is_worktree", [False, True])
def test_revision_is_read_from_a_checkout(
    tmp_path: Path, files: dict[str, str], *, is_worktree: bool
) -> None:
    """Covers a detached HEAD, loose and packed refs, and linked worktrees."""
    git = tmp_path / "git"
    for name, content in files.items():
        (git / name).parent.mkdir(parents=True, exist_ok=True)
        (git / name).write_text(content)
    if is_worktree:
        worktree = git / "worktrees/a"
        worktree.mkdir(parents=True)
        (git / "HEAD").rename(worktree / "HEAD")
        (worktree / "commondir").write_text("../..\n")
        git = tmp_path / ".git"
        git.write_text(f"gitdir: {worktree}\n")

    assert COMMIT[:7] == revision(git)


def test_revision_is_empty_without_a_checkout(tmp_path: Path) -> None:
    assert revision(tmp_path / ".git") == ""


def test_revision_is_read_from_a_package_installed_from_git(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    dist_info = tmp_path / "skep_engine-9.dist-info"
    dist_info.mkdir()
    (dist_info / "METADATA").write_text("Name: skep-engine\nVersion: 9\n")
    (dist_info / "direct_url.json").write_text(f'{{"vcs_info": {{"commit_id": "{COMMIT}"}}}}')
    monkeypatch.syspath_prepend(tmp_path)

    assert revision(tmp_path / ".git") == COMMIT[:7]

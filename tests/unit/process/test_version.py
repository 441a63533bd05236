"""The source revision of a checkout."""

from __future__ import annotations

from pathlib import Path

import pytest

from process.version import revision

COMMIT = "0123456789abcdef"


@pytest.mark.parametrize(
    "files",
    [
        {"HEAD": COMMIT},
        {"HEAD": "ref: refs/heads/main\n", "refs/heads/main": f"{COMMIT}\n"},
        {"HEAD": "ref: refs/heads/main\n", "packed-refs": f"# pack\n{COMMIT} refs/heads/main\n"},
    ],
)
@pytest.mark.parametrize("is_further_tree", [False, True])
def test_a_checkout_knows_its_commit(
    tmp_path: Path, files: dict[str, str], *, is_further_tree: bool
) -> None:
    """Git keeps a branch in a file or among others, and a further working tree apart."""
    git = tmp_path / "git"
    for name, content in files.items():
        (git / name).parent.mkdir(parents=True, exist_ok=True)
        (git / name).write_text(content)
    if is_further_tree:
        own = git / "worktrees/a"
        own.mkdir(parents=True)
        (git / "HEAD").rename(own / "HEAD")
        (own / "commondir").write_text("../..\n")
        git = tmp_path / ".git"
        git.write_text(f"gitdir: {own}\n")

    assert COMMIT[:7] == revision(git)


def test_an_installed_package_knows_none(tmp_path: Path) -> None:
    assert "" == revision(tmp_path / ".git")


def test_package_installed_from_git_knows_its_commit(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    about = tmp_path / "skep_engine-9.dist-info"
    about.mkdir()
    (about / "METADATA").write_text("Name: skep-engine\nVersion: 9\n")
    (about / "direct_url.json").write_text(f'{{"vcs_info": {{"commit_id": "{COMMIT}"}}}}')
    monkeypatch.syspath_prepend(tmp_path)

    assert revision(tmp_path / ".git") == COMMIT[:7]

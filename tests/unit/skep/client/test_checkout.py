"""The commit of a checkout is the same with and without git."""

from __future__ import annotations

import os
import subprocess
from pathlib import Path

import pytest

from skep.client.checkout import compare_commits, describe_checkout, describe_origin

PATH = os.environ["PATH"]


def run(root: Path, script: str) -> str:
    environment = {"PATH": PATH, "HOME": str(root), "GIT_CONFIG_NOSYSTEM": "1"}
    for role in ("AUTHOR", "COMMITTER"):
        environment |= {f"GIT_{role}_NAME": "a", f"GIT_{role}_EMAIL": "a@example.com"}
    return subprocess.check_output(["sh", "-ec", script], cwd=root, env=environment, text=True)


@pytest.fixture(params=["with git", "without git"])
def root(request: pytest.FixtureRequest, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    run(
        tmp_path,
        "git init -q .; mkdir app; echo 1 >app/compose.yaml; echo 1 >b; ln -s b link; "
        "touch -d 2020-01-01 b; git add .; git commit -qm one",
    )
    if request.param == "without git":
        monkeypatch.setenv("PATH", str(tmp_path / "app"))
    return tmp_path


@pytest.mark.parametrize(
    ("script", "suffix"),
    [
        ("true", ""),
        ("touch b untracked; touch -h link", ""),
        ("git pack-refs --all", ""),
        ("git checkout -q --detach", ""),
        ("echo 2 >b", "-dirty"),
        ("echo 2 >b; git add b", "-dirty"),
        ("rm b", "-dirty"),
        ("echo 2 >b; git commit -qam two", ""),
    ],
)
def test_commit_is_marked_if_tracked_files_changed(root: Path, script: str, suffix: str) -> None:
    commit = run(root, f"{script}; git rev-parse HEAD").strip()

    assert describe_checkout(root / "app") == commit + suffix


def test_linked_worktree_has_its_own_commit(root: Path) -> None:
    script = "git worktree add -q other; cd other; git commit -q --allow-empty -m two"
    commit = run(root, f"{script}; git rev-parse HEAD").strip()

    assert describe_checkout(root / "other/app") == commit


def test_damaged_index_is_not_called_clean(root: Path) -> None:
    (root / ".git/index").write_bytes(b"DIRC\0\0\0\2\0\0\0\7")

    assert describe_checkout(root).endswith("-dirty")


@pytest.mark.parametrize("script", ["git init -q .", "echo rubbish >.git"])
def test_checkout_without_a_commit_has_none(root: Path, script: str) -> None:
    run(root / "app", script)

    assert describe_checkout(root / "app") == ""


@pytest.mark.parametrize("root", ["with git"], indirect=True)
def test_commits_are_compared_unless_the_history_is_incomplete(root: Path) -> None:
    script = "git commit -q --allow-empty -m two; git clone -q --depth 1 file://$PWD shallow"
    new, old = run(root, f"{script}; git rev-list HEAD").split()

    assert compare_commits(root, f"{old}-dirty", new) == "behind"
    assert compare_commits(root, new, old) == "ahead"
    assert compare_commits(root, new, "1" * 40) == "diverged"
    assert compare_commits(root, new, "--all") is None
    assert compare_commits(root / "shallow", new, old) is None


@pytest.mark.parametrize(
    "url", ["git@host:Acme/shop.git", "https://ci:token@host/acme/shop", "ssh://host:22/acme/shop/"]
)
def test_origin_has_a_remote_in_one_spelling_and_without_its_password(tmp_path, url) -> None:
    script = f"git init -q .; git commit -q --allow-empty -m one; git remote add origin {url}"
    first = run(tmp_path, f"{script}; git rev-parse HEAD; git commit -q --allow-empty -m two")

    origin = describe_origin(tmp_path)

    assert (origin.Commits, origin.Remotes) == ((first.strip(),), ("acme/shop",))

"""Clones of a repository with two commits: a release, and this checkout."""

from __future__ import annotations

import subprocess
from pathlib import Path

import pytest

from tests.integration.cluster.releases import INSTALLATION_PATHS, RELEASES

_REPOSITORY = Path(__file__).parents[3]
_UNUSED = ("tests", "docs", "bench", "dashboard/web", "skep/dashboard/web")
_APT_SCRIPT = "packaging/system_packages.sh"


def run_git(directory: Path, *arguments: str, stdin: str = "") -> str:
    """Run Git in a directory; return its output."""
    identity = ("-c", "user.name=test", "-c", "user.email=test@example.test")
    command = ["git", "-C", str(directory), *identity, *arguments]
    result = subprocess.run(command, input=stdin, capture_output=True, text=True, check=False)
    assert result.returncode == 0, result.stderr
    return result.stdout.strip()


def create_clone(version: str, directory: Path) -> Path:
    """Clone a repository whose branch `main` leads from the tag `old` to the tag `new`.

    The clone has no files until the caller checks a commit out.
    """
    find_release = ["git", "-C", str(_REPOSITORY), "cat-file", "-e", RELEASES[version]]
    if subprocess.run(find_release, capture_output=True, check=False).returncode != 0:
        pytest.skip(f"needs {RELEASES[version]} in the repository's history")
    origin = directory.with_name("origin")
    origin.mkdir()
    run_git(origin, "init", "-qb", "main")
    # It borrows this repository's objects, because writing thousands of files takes long.
    objects = run_git(_REPOSITORY, "rev-parse", "--path-format=absolute", "--git-path", "objects")
    (origin / ".git/objects/info/alternates").write_text(f"{objects}\n")
    run_git(origin, "read-tree", RELEASES[version])
    _commit_index(origin, "old")
    run_git(origin, "read-tree", "--empty")
    run_git(_REPOSITORY, f"--git-dir={origin}/.git", "--work-tree=.", "add", *INSTALLATION_PATHS)
    _commit_index(origin, "new")
    run_git(origin, "clone", "-q", "--shared", "--no-checkout", ".", str(directory))
    return directory


def _commit_index(origin: Path, tag: str) -> None:
    """Commit the files that an installation needs, with a stand-in for the script of apt."""
    run_git(origin, "rm", "-rqf", "--cached", "--ignore-unmatch", *_UNUSED)
    stand_in = "#!/bin/sh\necho system packages\n"
    blob = run_git(origin, "hash-object", "-w", "--stdin", stdin=stand_in)
    run_git(origin, "update-index", "--cacheinfo", f"100755,{blob},{_APT_SCRIPT}")
    run_git(origin, "commit", "-qm", tag)
    run_git(origin, "tag", tag)

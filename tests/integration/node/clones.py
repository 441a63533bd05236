"""Clones of a repository with two commits: a release, and this checkout."""

from __future__ import annotations

import shutil
import subprocess
import tempfile
from functools import cache
from pathlib import Path

from tests.integration.cluster.releases import cache_release, copy_checkout

_UNUSED = shutil.ignore_patterns("tests", "docs", "bench", "web", "*.dist-info", "__pycache__")


def run_git(directory: Path, *arguments: str) -> str:
    """Run Git in a directory; return its output."""
    identity = ("-c", "user.name=test", "-c", "user.email=test@example.test")
    command = ["git", "-C", str(directory), *identity, *arguments]
    return subprocess.run(command, capture_output=True, text=True, check=True).stdout.strip()


def create_clone(version: str, directory: Path) -> Path:
    """Clone a repository whose branch `main` leads from the tag `old` to the tag `new`.

    The clone has no files until the caller checks a commit out.
    """
    run_git(
        directory.parent,
        "clone",
        "-q",
        "--no-checkout",
        _create_origin(version).name,
        str(directory),
    )
    return directory


@cache
def _create_origin(version: str) -> tempfile.TemporaryDirectory[str]:
    """Return a directory with the repository, which is removed when the process ends."""
    folder = tempfile.TemporaryDirectory(prefix="skep-origin-")
    origin = Path(folder.name)
    shutil.copytree(cache_release(version), origin, ignore=_UNUSED, dirs_exist_ok=True)
    run_git(origin, "init", "-qb", "main")
    _commit(origin, "old")
    run_git(origin, "rm", "-rq", ".")
    _commit(copy_checkout(origin), "new")
    return folder


def _commit(directory: Path, tag: str) -> None:
    """Commit the files, with a stand-in for the script that calls apt."""
    (directory / "packaging/system_packages.sh").write_text("#!/bin/sh\necho system packages\n")
    run_git(directory, "add", "--all")
    run_git(directory, "commit", "-qm", tag)
    run_git(directory, "tag", tag)

"""The version and the source revision that are running."""

from __future__ import annotations

import json
from importlib.metadata import PackageNotFoundError, distribution, version
from pathlib import Path

_CHECKOUT = Path(__file__).parents[1] / ".git"
_WRITTEN = Path(__file__).with_name("revision")  # by packages

# `skep` on PyPI is another program.
DISTRIBUTION = "skep-engine"


def own_version() -> str:
    """Return the version of this installation, "unknown" where the packages are not installed."""
    try:
        return version(DISTRIBUTION)
    except PackageNotFoundError:
        return "unknown"


def revision(git: Path = _CHECKOUT) -> str:
    """Return the first digits of the commit that is running, "" where nobody wrote it down.

    `git` is a repository's directory, or the file that stands for it in a further working tree.
    """
    if pointer := _read(git):
        git = git.parent / pointer.removeprefix("gitdir: ")
    head = _read(git / "HEAD") or _read(_WRITTEN) or _installed_commit()
    if head.startswith("ref: "):
        shared = git / (_read(git / "commondir") or ".")
        head = _commit_of(shared, head.removeprefix("ref: "))
    return head[:7]


def _installed_commit() -> str:
    """Return the commit that pip or uv installed from a repository (PEP 610), "" for none."""
    try:
        source = json.loads(distribution(DISTRIBUTION).read_text("direct_url.json") or "{}")
        return str(source["vcs_info"]["commit_id"])
    except (PackageNotFoundError, ValueError, KeyError):
        return ""


def _commit_of(git: Path, ref: str) -> str:
    """Return the commit of a branch, which has a file of its own or a line among others."""
    packed = (line.split(" ", 1) for line in _read(git / "packed-refs").splitlines())
    return _read(git / ref) or next((pair[0] for pair in packed if pair[1:] == [ref]), "")


def _read(path: Path) -> str:
    try:
        return path.read_text(encoding="utf-8", errors="replace").strip()
    except OSError:
        return ""

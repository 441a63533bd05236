"""The version and Git revision of the running Skep installation."""

from __future__ import annotations

import json
from pathlib import Path

_GIT_DIR = Path(__file__).parents[2] / ".git"
_REVISION_FILE = Path(__file__).with_name("revision")  # written into wheels and packages

# The name `skep` on PyPI belongs to an unrelated project.
DISTRIBUTION = "skep-engine"
# A copy of the version in pyproject.toml: reading the package's metadata costs 1.5 MB and 25 ms.
_VERSION = "0.6.0"


def installed_version() -> str:
    """Return the version of the running code, even if an upgrade has replaced its files."""
    return _VERSION


def revision(git_dir: Path = _GIT_DIR) -> str:
    """Return the short hash of the running commit, "" if it is not recorded.

    A package that was built from a clone with changes adds `+` and a digest of its source.
    `git_dir` is a repository's directory, or the `.git` file of a linked worktree.
    """
    git_dir = find_git_dir(git_dir)
    if _read_or_empty(git_dir / "HEAD"):
        return read_head(git_dir)[:7]
    return _read_or_empty(_REVISION_FILE) or _read_installed_commit()[:7]


def describe_checkout(root: Path) -> str:
    """Return the revision to record in a wheel that is built from `root`, "" if it is unknown."""
    import hashlib  # noqa: PLC0415 - only a build needs it
    import subprocess  # noqa: PLC0415 - as above

    def run_git(*arguments: str) -> bytes:
        command = ["git", *arguments, "--", "agent", "engine", "manager", "protos", "skep"]
        return subprocess.run(command, cwd=root, capture_output=True, check=True).stdout

    commit = read_head(find_git_dir(root / ".git"))[:7]
    if not commit:
        return _read_or_empty(root / "skep/process/revision")  # a release's source archive has it
    try:
        changes = run_git("diff", "--binary", "--no-ext-diff", "HEAD")
        for name in run_git("ls-files", "-z", "--others", "--exclude-standard").split(b"\0")[:-1]:
            changes += name + (root / name.decode()).read_bytes()
    except (OSError, ValueError, subprocess.CalledProcessError):
        return ""  # the commit alone could be wrong
    return f"{commit}+{hashlib.sha256(changes).hexdigest()[:7]}" if changes else commit


def find_git_dir(dot_git: Path) -> Path:
    """Return a checkout's Git directory, following the `.git` file of a linked worktree."""
    gitdir_line = _read_or_empty(dot_git)
    return dot_git.parent / gitdir_line.removeprefix("gitdir: ") if gitdir_line else dot_git


def read_head(git_dir: Path) -> str:
    """Return the commit that is checked out, "" if there is none."""
    head = _read_or_empty(git_dir / "HEAD")
    if head.startswith("ref: "):
        common_dir = git_dir / (_read_or_empty(git_dir / "commondir") or ".")
        head = _resolve_ref(common_dir, head.removeprefix("ref: "))
    return head


def _read_installed_commit() -> str:
    """Return the commit recorded by a VCS install with pip or uv (PEP 610), or "" if none."""
    from importlib.metadata import PackageNotFoundError, distribution  # noqa: PLC0415 - it is large

    try:
        direct_url = json.loads(distribution(DISTRIBUTION).read_text("direct_url.json") or "{}")
        return str(direct_url["vcs_info"]["commit_id"])
    except (PackageNotFoundError, ValueError, KeyError):
        return ""


def _resolve_ref(git_dir: Path, ref: str) -> str:
    """Return a branch's commit, from its loose ref or from packed-refs."""
    packed_refs = (
        line.split(" ", 1) for line in _read_or_empty(git_dir / "packed-refs").splitlines()
    )
    return _read_or_empty(git_dir / ref) or next(
        (pair[0] for pair in packed_refs if pair[1:] == [ref]), ""
    )


def _read_or_empty(path: Path) -> str:
    try:
        return path.read_text(encoding="utf-8", errors="replace").strip()
    except OSError:
        return ""

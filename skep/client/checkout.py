"""Describe a Git checkout. Its commit, and whether it is dirty, are found even without Git."""

from __future__ import annotations

import hashlib
import os
import posixpath
import re
import stat
import struct
import subprocess
from contextlib import suppress
from pathlib import Path
from typing import Final

from skep.api.types.deploys.stacks import DIRTY_SUFFIX, CommitOrder, ProjectOrigin
from skep.process.times import SECOND_NS
from skep.process.version import find_git_dir, read_head

_TIMEOUT_S: Final = 10
_COMMIT: Final = re.compile(r"[0-9a-f]{40}(?:[0-9a-f]{24})?")
# The host is left out, since it may be an alias of ssh's, or follow a password.
_REMOTE_URL: Final = re.compile(r"(?:\w+://[^/]*|[^/:]+:)/*([^?#@]+?)(?:\.git)?/*")
_INDEX_HEADER: Final = struct.Struct(">4sII")
# Unpacks an entry's mtime (seconds and nanoseconds), mode, size, digest and flags.
_INDEX_ENTRY: Final = struct.Struct(">8xII8xI8xI20sH")
_EXTENDED_FLAG: Final = 0x4000
_SUBMODULE_MODE: Final = 0o160000


def describe_checkout(directory: Path) -> str:
    """Return the commit of the checkout that contains a directory; "" if there is none.

    DIRTY_SUFFIX is appended if tracked files have changed, or if that cannot be ruled out.
    """
    with suppress(OSError, ValueError):
        directory = directory.resolve()
        for root in (directory, *directory.parents):
            if (root / ".git").exists():
                git_dir = find_git_dir(root / ".git")
                commit = _run_git(root, "rev-parse", "HEAD") or read_head(git_dir)
                if not _COMMIT.fullmatch(commit):
                    return ""
                changes = _run_git(root, "status", "--porcelain", "--untracked-files=no")
                is_clean = _matches_index(root, git_dir) if changes is None else not changes
                return commit if is_clean else commit + DIRTY_SUFFIX
    return ""


def describe_origin(directory: Path) -> ProjectOrigin:
    """Return a project's folder, and what identifies the repository that contains it."""
    directory = Path(os.path.realpath(directory))
    folder = os.fsencode(posixpath.join("/", directory.as_posix())).decode(errors="replace")
    root = next((p for p in (directory, *directory.parents) if os.path.exists(p / ".git")), None)
    if root is None:
        return ProjectOrigin(Folders=(folder,))
    is_complete = _run_git(root, "rev-parse", "--is-shallow-repository") == "false"
    first = is_complete and _run_git(root, "rev-list", "--first-parent", "--max-parents=0", "HEAD")
    remotes = _run_git(root, "config", "--get-regexp", r"^remote\..*\.url$") or ""
    urls = (_REMOTE_URL.fullmatch(line.partition(" ")[2]) for line in remotes.splitlines())
    inner = os.fsencode(directory.relative_to(root).as_posix()).decode(errors="replace")
    return ProjectOrigin(
        Commits=(first,) if first else (),
        Remotes=tuple(url[1].lower() for url in urls if url),
        Folders=(folder, inner),
    )


def compare_commits(directory: Path, commit: str, other: str) -> CommitOrder | None:
    """Return a commit's position relative to another; None if they are equal or Git cannot tell."""
    commit = commit.removesuffix(DIRTY_SUFFIX)
    if commit == other or not (_COMMIT.fullmatch(commit) and _COMMIT.fullmatch(other)):
        return None
    base = _run_git(directory, "merge-base", commit, other)
    if base in (commit, other):
        return CommitOrder.BEHIND if base == commit else CommitOrder.AHEAD
    is_complete = _run_git(directory, "rev-parse", "--is-shallow-repository") == "false"
    is_known = is_complete and _run_git(directory, "cat-file", "-e", commit) is not None
    return CommitOrder.DIVERGED if is_known else None


def _run_git(root: Path, *arguments: str) -> str | None:
    """Return git's output; None if git is missing or fails, as it does in another user's repo."""
    # Drop GIT_* variables: inside a Git hook, they would point git at another repository.
    environment = {name: text for name, text in os.environ.items() if not name.startswith("GIT_")}
    try:
        result = subprocess.run(
            ["git", "--no-optional-locks", "-c", "core.fsmonitor=", "-C", root, *arguments],
            env=environment,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            timeout=_TIMEOUT_S,
            check=True,
        )
    except (OSError, subprocess.SubprocessError):
        return None
    return result.stdout.decode(errors="replace").strip()


def _matches_index(root: Path, git_dir: Path) -> bool:
    """Return whether the working tree is clean, by parsing Git's index (version 2 or 3)."""
    try:
        index = (git_dir / "index").read_bytes()
        signature, version, count = _INDEX_HEADER.unpack_from(index)
        if signature != b"DIRC" or version not in (2, 3):
            return False
        offset = _INDEX_HEADER.size
        for _ in range(count):
            mtime_s, mtime_ns, mode, size, digest, flags = _INDEX_ENTRY.unpack_from(index, offset)
            start = offset + _INDEX_ENTRY.size + (2 if flags & _EXTENDED_FLAG else 0)
            end = index.index(b"\0", start)
            offset += (end - offset) // 8 * 8 + 8
            path = root / os.fsdecode(index[start:end])
            if mode != _SUBMODULE_MODE and _has_changed(
                path, mtime_s * SECOND_NS + mtime_ns, size, digest
            ):
                return False
    except (OSError, ValueError, struct.error):
        return False
    # `git add` invalidates the root of the cached tree, and a commit restores it.
    return not (index.startswith(b"TREE", offset) and index.startswith(b"\0-1 ", offset + 8))


def _has_changed(path: Path, mtime_ns: int, size: int, digest: bytes) -> bool:
    file_stat = path.lstat()
    if (file_stat.st_mtime_ns, file_stat.st_size) == (mtime_ns, size):
        return False
    if stat.S_ISLNK(file_stat.st_mode):
        data = os.fsencode(path.readlink())
    elif stat.S_ISREG(file_stat.st_mode) and file_stat.st_size == size:
        data = path.read_bytes()
    else:
        return True
    return (
        hashlib.sha1(b"blob %d\0%b" % (len(data), data), usedforsecurity=False).digest() != digest
    )

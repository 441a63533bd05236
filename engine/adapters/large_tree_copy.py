"""Copy large trees in a worker process, so that the copy does not hold the daemon's GIL."""

from __future__ import annotations

import os
import stat
import subprocess

from engine.adapters.worker_launcher import (
    parse_worker_error,
    worker_command,
)

_DIRECTORY = os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW | os.O_CLOEXEC
# Up to this many entries, copying in a thread is faster than starting a process.
_MAX_THREAD_ENTRIES = 500
_TIMEOUT_S = 3600.0


def is_large_tree(source: int, limit: int = _MAX_THREAD_ENTRIES) -> bool:
    """Return whether the tree under an open directory has more than `limit` entries."""
    return _count_entries(source, limit) > limit


def copy_in_process(source: int, target: int) -> None:
    """Run `tree_copy.copy_tree` in a worker. Errors: OSError. Blocks: call it in a thread."""
    try:
        result = subprocess.run(
            worker_command("copy", str(source), str(target)),
            pass_fds=(source, target),
            stdin=subprocess.DEVNULL,
            capture_output=True,
            timeout=_TIMEOUT_S,
            check=False,
        )
    except subprocess.TimeoutExpired as error:
        raise TimeoutError("the copy timed out") from error
    if result.returncode != 0:
        kind, _, message = parse_worker_error(result.stderr).partition(" ")
        if kind.isdigit():
            raise OSError(int(kind), message)
        raise OSError(f"the copy worker exited with code {result.returncode}")


def _count_entries(directory: int, limit: int) -> int:
    count = 0
    with os.scandir(directory) as entries:
        for entry in entries:
            count += 1
            if stat.S_ISDIR(entry.stat(follow_symlinks=False).st_mode):
                child = os.open(entry.name, _DIRECTORY, dir_fd=directory)
                try:
                    count += _count_entries(child, limit - count)
                finally:
                    os.close(child)
            if count > limit:
                break
    return count

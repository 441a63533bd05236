"""Copy large directory trees in a worker process, so that copying does not hold the GIL."""

from __future__ import annotations

import os
import stat
import subprocess

from engine.adapters.worker_launcher import parse_worker_error, worker_command

_DIRECTORY_FLAGS = os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW | os.O_CLOEXEC
# Up to this many entries, copying in a thread is faster than starting a process.
_MAX_THREAD_ENTRIES = 500
_TIMEOUT_S = 3600.0


def is_large_tree(source_fd: int, limit: int = _MAX_THREAD_ENTRIES) -> bool:
    """Return whether the tree under an open directory has more than `limit` entries."""
    return _count_entries(source_fd, limit) > limit


def copy_in_process(source_fd: int, target_fd: int) -> None:
    """Run `tree_copy.copy_tree` in a worker. Errors: OSError. Blocks: call it in a thread."""
    try:
        result = subprocess.run(
            worker_command("copy", str(source_fd), str(target_fd)),
            pass_fds=(source_fd, target_fd),
            stdin=subprocess.DEVNULL,
            capture_output=True,
            timeout=_TIMEOUT_S,
            check=False,
        )
    except subprocess.TimeoutExpired as error:
        raise TimeoutError("the copy timed out") from error
    if result.returncode != 0:
        error_number, _, message = parse_worker_error(result.stderr).partition(" ")
        if error_number.isdigit():
            raise OSError(int(error_number), message)
        raise OSError(f"the copy worker exited with code {result.returncode}")


def _count_entries(directory_fd: int, limit: int) -> int:
    count = 0
    with os.scandir(directory_fd) as entries:
        for entry in entries:
            count += 1
            if stat.S_ISDIR(entry.stat(follow_symlinks=False).st_mode):
                child_fd = os.open(entry.name, _DIRECTORY_FLAGS, dir_fd=directory_fd)
                try:
                    count += _count_entries(child_fd, limit - count)
                finally:
                    os.close(child_fd)
            if count > limit:
                break
    return count

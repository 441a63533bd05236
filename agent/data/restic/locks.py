"""Record the runs of restic that may have left a lock, so that this node can remove it early.

restic takes a lock for stale after 30 minutes, or if it has this machine's hostname and its process
is gone. Each run therefore gets a hostname of its own, and `restic unlock` under that name removes
that run's lock, but not that of a run in progress. The functions here block.
"""

from __future__ import annotations

import fcntl
import os
import secrets
import socket
from contextlib import suppress
from pathlib import Path
from typing import BinaryIO

from skep.process.atomic_files import fsync_paths


def create_hostname() -> str:
    """Return a new hostname, which also tells the reader of a lock who has written it."""
    node = "".join(char for char in socket.gethostname() if char.isascii() and char.isalnum())
    return f"skep-{node[:40]}-{secrets.token_hex(6)}"


def record_run(directory: Path, hostname: str) -> BinaryIO:
    """Create a run's file. The run counts as in progress for as long as the file is open."""
    directory.mkdir(mode=0o700, parents=True, exist_ok=True)
    temporary = directory / f".{hostname}"
    file = temporary.open("wb")
    try:
        fcntl.flock(file, fcntl.LOCK_EX)
        os.rename(temporary, directory / hostname)
        fsync_paths(directory)
    except OSError:
        file.close()
        raise
    return file


def list_ended_runs(directory: Path) -> list[Path]:
    """Return the files of the runs that have ended without removing their file."""
    ended = []
    for path in directory.glob("skep-*"):
        with suppress(BlockingIOError, FileNotFoundError), path.open("rb") as file:
            fcntl.flock(file, fcntl.LOCK_SH | fcntl.LOCK_NB)
            ended.append(path)
    return ended

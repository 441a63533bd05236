"""A copy of the last log events of a node's processes, for `skep doctor --bundle`.

The journal may be missing, and its lines have lost their structure. So each process also appends
its events as JSON lines to a file in the exec root, which outlives a crash, and can be read while
the process hangs. A full file replaces the previous one.
"""

from __future__ import annotations

import os
from contextlib import suppress
from pathlib import Path
from typing import Final

import msgspec

from skep.process.log_records import LogRecord

DAEMON: Final = "daemon"
MANAGER: Final = "manager"

_DIRECTORY_NAME: Final = "recent-logs"
_MAX_FILE_BYTES: Final = 512 << 10


def get_recent_log_path(exec_root: Path, process: str) -> Path:
    """Return the file to which `DAEMON` or `MANAGER` appends its events."""
    return exec_root / _DIRECTORY_NAME / f"{process}.jsonl"


def append_log_record(path: Path, record: LogRecord) -> None:
    """Append a record. It is dropped if the file cannot be written, since stderr has it too."""
    with suppress(OSError):
        flags = os.O_WRONLY | os.O_CREAT | os.O_APPEND | os.O_CLOEXEC
        try:
            descriptor = os.open(path, flags, 0o600)
        except FileNotFoundError:
            path.parent.mkdir(0o700, exist_ok=True)
            descriptor = os.open(path, flags, 0o600)
        try:
            # The newline comes first, so that a record cut by a full disk spoils no other.
            os.write(descriptor, b"\n" + msgspec.json.encode(record))
            if os.lseek(descriptor, 0, os.SEEK_CUR) > _MAX_FILE_BYTES:
                os.replace(path, _get_previous_path(path))
        finally:
            os.close(descriptor)


def read_log_records(path: Path, max_bytes: int) -> list[LogRecord]:
    """Return the newest records that fit `max_bytes`, the oldest first. Errors: OSError."""
    content = b""
    for file in (_get_previous_path(path), path):
        with suppress(FileNotFoundError):
            content += file.read_bytes()
    records = []
    for line in content[-max_bytes:].split(b"\n"):
        with suppress(msgspec.MsgspecError, UnicodeError):  # a cut line
            records.append(msgspec.json.decode(line, type=LogRecord))
    return records


def _get_previous_path(path: Path) -> Path:
    return path.with_name(f"{path.name}.1")

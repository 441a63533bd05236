"""Store the journal of `skep migrate` in Skep's data root, so that a later run can resume."""

from __future__ import annotations

import fcntl
import hashlib
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import msgspec
from msgspec.structs import replace

from agent.migration.core.journal import MigrationJournal, Switchover
from skep.api.errors import Conflict, InvalidArgument
from skep.process.atomic_files import replace_file


class JournalFile:
    """The journal on disk. Each change is written atomically and durably."""

    def __init__(self, path: Path) -> None:
        self._path = path
        try:
            self.current = msgspec.json.decode(path.read_bytes(), type=MigrationJournal)
        except FileNotFoundError:
            self.current = MigrationJournal()
        except (msgspec.MsgspecError, UnicodeError) as error:
            raise InvalidArgument(f"{path} is damaged: {error}") from error

    def record_image(self, old_id: str, new_id: str) -> None:
        """Record an image's id on the new daemon."""
        self._write(replace(self.current, images={**self.current.images, old_id: new_id}))

    def record_volume(self, name: str, last_start: str | None) -> None:
        """Record the state of a volume's copy.

        `last_start` is None while the copy is incomplete. Once the copy is complete, it is the
        latest start time of the containers that use the volume.
        """
        self._write(replace(self.current, volumes={**self.current.volumes, name: last_start}))

    def record_switchover(self, switchover: Switchover | None) -> None:
        """Record the switchover in progress. Pass None when it has finished."""
        self._write(replace(self.current, switch=switchover))

    def _write(self, journal: MigrationJournal) -> None:
        replace_file(self._path, msgspec.json.encode(journal))
        self.current = journal


@contextmanager
def open_journal(data_root: Path, old_daemon_id: str) -> Iterator[JournalFile]:
    """Take the migration lock, and yield the journal for the given source daemon.

    Errors:  Conflict while another migration runs; InvalidArgument, OSError.
    """
    directory = data_root / "migration"
    try:
        directory.mkdir(mode=0o700, exist_ok=True)
        lock_file = (directory / "lock").open("w")
    except (PermissionError, FileNotFoundError) as error:
        message = f"cannot use {data_root}: run this as root on the daemons' machine"
        raise InvalidArgument(message) from error
    with lock_file:
        try:
            fcntl.flock(lock_file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError as error:
            raise Conflict("another migration is running") from error
        name = hashlib.sha256(old_daemon_id.encode()).hexdigest()[:12]
        yield JournalFile(directory / f"{name}.json")

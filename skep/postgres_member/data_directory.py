"""PostgreSQL's data directory, which always stays fit for the plain image."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from skep.postgres_member.core.config import SCOPE, STATE_DIR, format_name
from skep.postgres_member.core.formation import SLOTS
from skep.postgres_member.core.options import Refusal
from skep.postgres_member.files import log, read_file, remove_file, sync, write_file

_HOME = Path("/var/lib/postgresql")


class DataDirectory:
    """The folder PGDATA, with its marker and kept copies in the state volume."""

    def __init__(self, path: str, state_dir: str = STATE_DIR) -> None:
        self.path, self._state = Path(path), Path(state_dir)
        self.standby_signal = self.path / "standby.signal"
        self._incomplete = self._state / "incomplete"
        self._staging = self.path / "skep-incomplete"

    def has_data(self) -> bool:
        """Return whether the folder has a whole database."""
        is_incomplete = self._incomplete.exists() or self._staging.exists()
        return (self.path / "PG_VERSION").exists() and not is_incomplete

    def is_plain(self) -> bool:
        """Return whether the last server ran outside a group, and could write.

        Each server records its arguments in postmaster.opts.
        """
        arguments = read_file(self.path / "postmaster.opts").strip("\0")
        is_foreign = bool(arguments) and f"--cluster_name={SCOPE}" not in arguments
        return is_foreign and not self.standby_signal.exists()

    def adopt(self) -> None:
        """Record that the data now belongs to the group."""
        remove_file(self.path / "postmaster.opts")

    def mark(self) -> None:
        """Ask a later single server to release the data: see agent/databases/core/successor.py."""
        if not (path := self.path / "skep-member.signal").exists():
            write_file(path, "")

    def check_version(self, major: str, home: Path = _HOME) -> None:
        """Reject data of another major version, also in the folder of another image's layout."""
        folders = [self.path] if self.has_data() else [home, home / "data", *home.glob("*/docker")]
        for folder in folders:
            version = read_file(folder / "PG_VERSION").strip()
            if version and version != major:
                raise Refusal(
                    f"{folder} has data of PostgreSQL {version}, but this image has {major}. "
                    "Go back to the former image. `skep deploy` upgrades a group that runs"
                )
            if version and folder != self.path:
                raise Refusal(f"the data is in {folder}, but PGDATA is {self.path}: correct PGDATA")

    def is_in_recovery(self) -> bool:
        """Return whether the data is consistent only after the replay of some log."""
        return bool(self._read_control().get("Minimum recovery ending location", "").strip("0/"))

    def recover(self) -> None:
        """Remove the remains of an interrupted rewrite. No server may be running."""
        if self._incomplete.exists() and not self.is_plain():
            log("removing the files of an interrupted initialization, clone or rewind")
            self.clear()
        remove_file(self._incomplete)
        remove_file(self.path / "postmaster.pid")
        if self._staging.exists():  # a rebuild has emptied the state volume: no other copy is left
            raise Refusal(
                "this member's data is not a whole database, since a clone or rewind did not "
                "finish: restore a backup with `skep volume restore --replace`"
            )
        if not self.has_data() and any(self.path.iterdir()):
            raise Refusal(f"{self.path} has files, but no database: set PGDATA to a subfolder")

    @contextmanager
    def rewriting(self) -> Iterator[None]:
        """Empty the folder after a failure or crash in the block, so that no server uses it."""
        self.adopt()
        write_file(self._incomplete, "")
        try:
            yield
        except BaseException:
            self.clear()
            remove_file(self._incomplete)
            raise
        remove_file(self._incomplete)

    @contextmanager
    def staging(self) -> Iterator[Path]:
        """Move the content into a subfolder for the block, and bring it back as a standby's.

        So the data volume itself shows an interrupted copy. A marker file would not do, since
        pg_rewind deletes it, and pg_basebackup needs an empty folder. PG_VERSION leaves first and
        returns last, because no server starts without it.
        """
        version, staged_version = self.path / "PG_VERSION", self._staging / "PG_VERSION"
        self._staging.mkdir(0o700)
        _move({version} & {*self.path.iterdir()}, self._staging)
        _move({*self.path.iterdir()} - {self._staging}, self._staging)
        yield self._staging
        write_file(self._staging / self.standby_signal.name, "")
        _move({*self._staging.iterdir()} - {staged_version}, self.path)
        _move({staged_version}, self.path)
        self._staging.rmdir()
        sync(self.path)

    def clear(self) -> None:
        """Delete the content. The folder itself may be a mount point."""
        remove_file(self.path / "PG_VERSION")  # first, so that no remainder passes for a database
        for entry in self.path.iterdir():
            if entry.is_dir() and not entry.is_symlink():
                shutil.rmtree(entry)
            else:
                entry.unlink()
        sync(self.path)

    def keep_copy(self, name: str) -> bool:
        """Replace the copy `name`, within a quarter of the free space; return whether it is whole.

        If the database does not fit, its log may, which has the latest changes.
        """
        target, draft = self._state / name, self._state / "copy.new"
        shutil.rmtree(draft, ignore_errors=True)
        limit_bytes = shutil.disk_usage(self._state).free // 4
        for part in ("", "pg_wal"):
            source = self.path / part
            if sum(path.lstat().st_size for path in source.rglob("*")) <= limit_bytes:
                try:
                    shutil.copytree(source, draft / part, symlinks=True)
                    subprocess.run(["sync", "-f", draft], check=True)
                    shutil.rmtree(target, ignore_errors=True)
                    draft.rename(target)
                finally:
                    shutil.rmtree(draft, ignore_errors=True)
                log(f"kept a copy of {source} in {target}")
                return not part
        log(f"kept no copy of {self.path}: the disk has too little space")
        return False

    def release(self) -> None:
        """Let a single server write to the stopped data, without keeping log for the members.

        This serves a server that is started by hand. A task releases the data itself: see `mark`.
        """
        for slot in SLOTS:
            folder = self.path / "pg_replslot" / format_name(slot)
            if folder.exists():
                # PostgreSQL itself removes a leftover with this suffix.
                shutil.rmtree(folder.rename(folder.with_suffix(".tmp")))
        if self._is_stopped_standby():
            self.adopt()
            remove_file(self.standby_signal)

    def restore_signal(self) -> None:
        """Mark a standby's data as such again after `release`."""
        if self._is_stopped_standby() and not self.standby_signal.exists():
            write_file(self.standby_signal, "")

    def _is_stopped_standby(self) -> bool:
        return self._read_control().get("Database cluster state") == "shut down in recovery"

    def _read_control(self) -> dict[str, str]:
        result = subprocess.run(
            ["pg_controldata", self.path],
            env={**os.environ, "LC_ALL": "C"},
            capture_output=True,
            text=True,
            check=False,
        )
        return dict(re.findall(r"(.+?): *(.*)", result.stdout))


def _move(paths: set[Path], folder: Path) -> None:
    for path in paths:
        path.rename(folder / path.name)
    for changed in {folder, *(path.parent for path in paths)}:
        sync(changed)

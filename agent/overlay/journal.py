"""The journal of a node's overlay updates, used to restore its networks after a daemon restart.

Each record is a MessagePack document with a four-byte length prefix. The file holds a header, a
complete update (a snapshot), and then incremental updates. It is compacted when these outgrow the
snapshot, so the amortized cost of a change is proportional to its size. Encryption keys are
omitted. The file is not fsynced, since it is useless after a reboot.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Final

import msgspec
import structlog
from msgspec import Struct

from agent.overlay.core.state import AppliedUpdates, remove_secrets
from skep.api.types.networking.overlay import OverlayUpdate
from skep.process.atomic_files import TEMPORARY_SUFFIX
from skep.process.tasks import finish_in_thread

log = structlog.get_logger(__name__)

FILE: Final = "overlay.journal"
VERSION: Final = 2
"""Version 2 may have guarded routes, which release 0.3.0 would serve without their guards."""
_LENGTH_BYTES: Final = 4
_MIN_COMPACTION_BYTES: Final = 64 * 1024


class JournalHeader(Struct, frozen=True, kw_only=True):
    """The first record. The journal is ignored if it is newer, or from another node."""

    version: int
    node_id: str


class OverlayJournal:
    """Implements `SavedOverlays`."""

    def __init__(self, exec_root: Path) -> None:
        self._path = exec_root / FILE
        self._temporary = exec_root / (FILE + TEMPORARY_SUFFIX)
        self._applied = AppliedUpdates()
        self._bytes_until_compaction = 0
        self._has_failed = False

    async def load(self, node_id: str) -> OverlayUpdate | None:
        """Return the saved state as a complete update; None if it is missing or unusable."""
        try:
            return await asyncio.to_thread(self._read, node_id)
        except FileNotFoundError:
            return None
        except (OSError, msgspec.MsgspecError) as error:
            log.warning("overlay.journal_unreadable", reason=str(error))
            return None

    async def save(self, update: OverlayUpdate, node_id: str) -> None:
        """Append an update. On failure, remove the file, so that stale state is never restored."""
        update = remove_secrets(update)
        self._applied.add(update)
        try:
            if update.is_complete or self._bytes_until_compaction <= 0:
                await finish_in_thread(self._rewrite, self._applied.to_update(), node_id)
            elif update.networks:
                await finish_in_thread(self._append, update)
        except OSError as error:
            if not self._has_failed:
                log.warning("overlay.not_saved", reason=str(error))
            self._has_failed = True
        else:
            self._has_failed = False

    async def remove(self) -> None:
        """Remove the file, if there is one."""
        await finish_in_thread(self._remove)

    def _read(self, node_id: str) -> OverlayUpdate | None:
        records = _split_records(self._path.read_bytes())
        header = msgspec.msgpack.decode(next(records, b""), type=JournalHeader)
        if not 1 <= header.version <= VERSION or header.node_id != node_id:
            return None
        applied, decoder = AppliedUpdates(), msgspec.msgpack.Decoder(OverlayUpdate)
        applied.add(decoder.decode(next(records, b"")))
        for record in records:
            applied.add(decoder.decode(record))
        return applied.to_update()

    def _rewrite(self, update: OverlayUpdate, node_id: str) -> None:
        content = _pack(JournalHeader(version=VERSION, node_id=node_id)) + _pack(update)
        try:
            self._temporary.touch(0o600)
            self._temporary.write_bytes(content)
            self._temporary.replace(self._path)
        except OSError:
            self._remove()
            raise
        self._bytes_until_compaction = max(len(content), _MIN_COMPACTION_BYTES)

    def _append(self, update: OverlayUpdate) -> None:
        record = _pack(update)
        try:
            with self._path.open("r+b") as file:
                file.seek(0, 2)
                file.write(record)
        except OSError:
            self._remove()
            raise
        self._bytes_until_compaction -= len(record)

    def _remove(self) -> None:
        self._bytes_until_compaction = 0
        for path in (self._path, self._temporary):
            with suppress(OSError):
                path.unlink()


def _pack(document: Struct) -> bytes:
    encoded = msgspec.msgpack.encode(document)
    return len(encoded).to_bytes(_LENGTH_BYTES) + encoded


def _split_records(content: bytes) -> Iterator[bytes]:
    """Yield the records. Skip a truncated last record, which was never acknowledged."""
    end = 0
    while (start := end + _LENGTH_BYTES) <= len(content):
        end = start + int.from_bytes(content[end:start])
        if end <= len(content):
            yield content[start:end]

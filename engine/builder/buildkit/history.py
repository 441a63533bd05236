"""The build history: the request, outcome and progress events of finished builds."""

from __future__ import annotations

import asyncio
import gzip
import hashlib
from collections.abc import Sequence
from pathlib import Path

import msgspec
import structlog
from msgspec.structs import replace

from engine.builder.progress.events import ProgressEvent
from skep.api.errors import NotFound
from skep.process.atomic_files import replace_file_unsynced
from skep.process.notifier import Notifier
from skep.process.tasks import finish_in_thread

log = structlog.get_logger(__name__)

_MAX_RECORDS = 50  # not counting pinned records


class HistoryExport(msgspec.Struct, frozen=True):
    """An exporter that a build used."""

    kind: str
    attributes: dict[str, str] = {}


class HistoryProvenance(msgspec.Struct, frozen=True):
    """The descriptor of the provenance document for one platform."""

    platform: str
    digest: str
    size: int


class HistoryRecord(msgspec.Struct, frozen=True, kw_only=True):
    """A finished build. `code` and `message` describe its error.

    `log_digest` is the digest of its progress log as clients export it, or "" if unknown. The
    provenance documents themselves are not loaded; they are read from disk on demand.
    `steps`, `cached` and `completed` count the build's steps, and `warnings` counts its warnings.
    """

    ref: str
    frontend: str = ""
    attributes: dict[str, str] = {}
    exports: list[HistoryExport] = []
    response: dict[str, str] = {}
    code: int = 0
    message: str = ""
    started_ns: int = msgspec.field(default=0, name="begun_ns")
    ended_ns: int = 0
    is_pinned: bool = False
    steps: int = 0
    cached: int = 0
    completed: int = 0
    warnings: int = 0
    log_digest: str = ""
    log_size: int = 0
    provenance: list[HistoryProvenance] = []


class _StoredRecord(HistoryRecord, frozen=True, kw_only=True):
    """The first line of a history file: the record, with its provenance documents."""

    documents: list[str] = []


class BuildHistory:
    """Stores recent builds, each in a gzipped JSON Lines file: the record, then the events."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self._records: dict[str, HistoryRecord] = {}
        self._is_loaded = False
        self._disk_lock = asyncio.Lock()
        self.changed = Notifier()

    async def list_records(self) -> list[HistoryRecord]:
        """Return all records, the oldest first."""
        async with self._disk_lock:
            if not self._is_loaded:
                self._records = await asyncio.to_thread(self._load)
                self._is_loaded = True
        return sorted(self._records.values(), key=lambda record: record.started_ns)

    async def add(
        self, record: HistoryRecord, events: Sequence[ProgressEvent], documents: Sequence[str] = ()
    ) -> None:
        """Store a record with its provenance documents, and evict the oldest records."""
        await self.list_records()
        await self._put(record, documents, [msgspec.json.encode(event) for event in events])
        unpinned = [stored for stored in await self.list_records() if not stored.is_pinned]
        for evicted in unpinned[:-_MAX_RECORDS]:
            await self.remove(evicted.ref)

    async def has(self, ref: str) -> bool:
        """Return whether the history has a record for this ref."""
        await self.list_records()
        return ref in self._records

    async def read_events(self, ref: str) -> list[ProgressEvent]:
        """Return all progress events of a build. Errors: NotFound."""
        decoder = msgspec.json.Decoder(ProgressEvent)
        return [decoder.decode(line) for line in (await self._read_lines(ref))[1:]]

    async def read_provenance(self, ref: str) -> list[str]:
        """Return a build's provenance documents. Errors: NotFound."""
        return msgspec.json.decode((await self._read_lines(ref))[0], type=_StoredRecord).documents

    async def pin(self, ref: str, *, is_pinned: bool) -> None:
        """Pin a record, which protects it from eviction, or unpin it. Errors: NotFound."""
        header, *events = await self._read_lines(ref)
        documents = msgspec.json.decode(header, type=_StoredRecord).documents
        await self._put(replace(self._records[ref], is_pinned=is_pinned), documents, events)

    async def remove(self, ref: str) -> None:
        """Delete a record, if it exists."""
        await self.list_records()
        async with self._disk_lock:
            self._records.pop(ref, None)
            await finish_in_thread(self._path(ref).unlink, missing_ok=True)
        self.changed.notify()

    def _path(self, ref: str) -> Path:
        return self._directory / f"{hashlib.sha256(ref.encode()).hexdigest()[:32]}.json.gz"

    async def _read_lines(self, ref: str) -> list[bytes]:
        """Return the lines of a build's file. Errors: NotFound."""
        await self.list_records()
        async with self._disk_lock:
            if ref not in self._records:
                raise NotFound(f"no such build: {ref}")
            return await asyncio.to_thread(_read, self._path(ref))

    async def _put(
        self, record: HistoryRecord, documents: Sequence[str], events: Sequence[bytes]
    ) -> None:
        stored = _StoredRecord(**msgspec.structs.asdict(record), documents=list(documents))
        async with self._disk_lock:
            lines = [msgspec.json.encode(stored), *events]
            await finish_in_thread(_write, self._path(record.ref), lines)
            self._records[record.ref] = record
        self.changed.notify()

    def _load(self) -> dict[str, HistoryRecord]:
        records = {}
        for path in self._directory.glob("*.json.gz"):
            try:
                with gzip.open(path) as file:
                    record = msgspec.json.decode(file.readline(), type=HistoryRecord)
            except (OSError, EOFError, msgspec.MsgspecError) as error:
                log.warning("build.history_unreadable", path=str(path), reason=str(error))
                continue
            records[record.ref] = record
        return records


def _read(path: Path) -> list[bytes]:
    with gzip.open(path) as file:
        return file.read().splitlines()


def _write(path: Path, lines: Sequence[bytes]) -> None:
    path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
    content = gzip.compress(b"\n".join(lines), compresslevel=1)
    replace_file_unsynced(path, content, temporary=path.with_suffix(".new"))

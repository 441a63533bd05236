"""Builds that have ended: what they were asked for, how they ended, and all of their news."""

from __future__ import annotations

import asyncio
import gzip
import hashlib
from collections.abc import Sequence
from pathlib import Path

import msgspec
import structlog
from msgspec.structs import replace

from api.errors import NotFound
from engine.builder.progress.events import ProgressEvent
from process.atomic_files import replace_file_unsynced
from process.notifier import Notifier
from process.tasks import finish_in_thread

log = structlog.get_logger(__name__)

_KEPT = 50  # and those that users pinned


class HistoryExport(msgspec.Struct, frozen=True):
    """Where a result went."""

    kind: str
    attributes: dict[str, str] = {}


class HistoryProvenance(msgspec.Struct, frozen=True):
    """A document that says how the image for a platform came to be."""

    platform: str
    digest: str
    size: int


class HistoryRecord(msgspec.Struct, frozen=True, kw_only=True):
    """A build that has ended; `code` and `message` are those of its error, times nanoseconds.

    `log_digest` is of its news as clients export them, "" where that is not known. The documents
    of the `provenance` stay on disk.
    """

    ref: str
    frontend: str = ""
    attributes: dict[str, str] = {}
    exports: list[HistoryExport] = []
    response: dict[str, str] = {}
    code: int = 0
    message: str = ""
    begun_ns: int = 0
    ended_ns: int = 0
    is_pinned: bool = False
    steps: int = 0
    cached: int = 0
    completed: int = 0
    warnings: int = 0
    log_digest: str = ""
    log_size: int = 0
    provenance: list[HistoryProvenance] = []


class _Stored(HistoryRecord, frozen=True, kw_only=True):
    """The first line of a build's file: the build, with the documents of its provenance."""

    documents: list[str] = []


class BuildHistory:
    """The last builds. Each has a file: a line of JSON about it, and one for each piece of news."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self._builds: dict[str, HistoryRecord] = {}
        self._is_loaded = False
        self._disk = asyncio.Lock()
        self.changed = Notifier()

    async def all(self) -> list[HistoryRecord]:
        """Return all builds, the oldest first."""
        async with self._disk:
            if not self._is_loaded:
                self._builds = await asyncio.to_thread(self._load)
                self._is_loaded = True
        return sorted(self._builds.values(), key=lambda build: build.begun_ns)

    async def add(
        self, build: HistoryRecord, news: Sequence[ProgressEvent], documents: Sequence[str] = ()
    ) -> None:
        """Keep a build, in place of the oldest; `documents` are those of its provenance."""
        await self.all()
        await self._put(build, documents, [msgspec.json.encode(each) for each in news])
        for old in [each for each in await self.all() if not each.is_pinned][:-_KEPT]:
            await self.remove(old.ref)

    async def has(self, ref: str) -> bool:
        """Tell whether a build is kept."""
        await self.all()
        return ref in self._builds

    async def news(self, ref: str) -> list[ProgressEvent]:
        """Return all news of a build. Errors: NotFound."""
        decoder = msgspec.json.Decoder(ProgressEvent)
        return [decoder.decode(line) for line in (await self._lines(ref))[1:]]

    async def documents(self, ref: str) -> list[str]:
        """Return the documents of a build's provenance. Errors: NotFound."""
        return msgspec.json.decode((await self._lines(ref))[0], type=_Stored).documents

    async def pin(self, ref: str, *, is_pinned: bool) -> None:
        """Keep a build until a user removes it, or no longer so. Errors: NotFound."""
        first, *news = await self._lines(ref)
        documents = msgspec.json.decode(first, type=_Stored).documents
        await self._put(replace(self._builds[ref], is_pinned=is_pinned), documents, news)

    async def remove(self, ref: str) -> None:
        """Forget a build; fine if there is none."""
        await self.all()
        async with self._disk:
            self._builds.pop(ref, None)
            await finish_in_thread(self._path(ref).unlink, missing_ok=True)
        self.changed.notify()

    def _path(self, ref: str) -> Path:
        return self._directory / f"{hashlib.sha256(ref.encode()).hexdigest()[:32]}.json.gz"

    async def _lines(self, ref: str) -> list[bytes]:
        """Return the lines of a build's file. Errors: NotFound."""
        await self.all()
        async with self._disk:
            if ref not in self._builds:
                raise NotFound(f"no such build: {ref}")
            return await asyncio.to_thread(_read, self._path(ref))

    async def _put(
        self, build: HistoryRecord, documents: Sequence[str], news: Sequence[bytes]
    ) -> None:
        stored = _Stored(**msgspec.structs.asdict(build), documents=list(documents))
        async with self._disk:
            lines = [msgspec.json.encode(stored), *news]
            await finish_in_thread(_write, self._path(build.ref), lines)
            self._builds[build.ref] = build
        self.changed.notify()

    def _load(self) -> dict[str, HistoryRecord]:
        found = {}
        for path in self._directory.glob("*.json.gz"):
            try:
                with gzip.open(path) as file:
                    build = msgspec.json.decode(file.readline(), type=HistoryRecord)
            except (OSError, EOFError, msgspec.MsgspecError) as error:
                log.warning("build.history_unreadable", path=str(path), reason=str(error))
                continue
            found[build.ref] = build
        return found


def _read(path: Path) -> list[bytes]:
    with gzip.open(path) as file:
        return file.read().splitlines()


def _write(path: Path, lines: Sequence[bytes]) -> None:
    path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
    content = gzip.compress(b"\n".join(lines), compresslevel=1)
    replace_file_unsynced(path, content, temporary=path.with_suffix(".new"))

"""Directories that are kept from build to build: cache mounts, copies of clients' folders."""

from __future__ import annotations

import asyncio
import secrets
from collections import Counter
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from pathlib import Path

import msgspec
from msgspec.structs import replace

from engine.builder.cache.record import LOCAL_COPY_PREFIX, CacheDirRecord
from engine.builder.mounts import FileAccess, StepMounts
from engine.ports.records import RecordChange, Records
from process.clock import Clock
from process.tasks import run_to_completion

Fill = Callable[[Path], Awaitable[None]]


class CacheDirectories:
    """All of them in memory, written through to the records."""

    def __init__(self, records: Records, disk: StepMounts, clock: Clock) -> None:
        self._records = records
        self._disk = disk
        self._clock = clock
        self._folders: dict[str, CacheDirRecord] = {}
        self._users: Counter[str] = Counter()
        self._owned: set[str] = set()
        self._retired: set[str] = set()
        self._changed: set[str] = set()
        self._measured_ns = 0
        self._freed = asyncio.Condition()
        self._making: dict[str, asyncio.Lock] = {}

    async def load(self) -> None:
        """Read the records; delete the directories that none speaks of."""
        found = await self._records.load("build folder")
        self._folders = {
            name: msgspec.json.decode(document, type=CacheDirRecord)
            for name, document in found.items()
        }
        on_disk = await self._disk.list_cache_dirs()
        for name in on_disk - self._folders.keys():
            await self._disk.remove_cache_dir(name)
        await self.drop(list(self._folders.keys() - on_disk))

    def all(self) -> list[CacheDirRecord]:
        """Return every record, in no order."""
        return list(self._folders.values())

    @property
    def has_changed(self) -> bool:
        """Tell whether any was used since sizes were taken."""
        return bool(self._changed)

    async def measured(self, age_ns: int = 0) -> list[CacheDirRecord]:
        """Return every record, with sizes that are no older than this."""
        now_ns = self._clock.now_ns()
        if now_ns - self._measured_ns < age_ns:
            return self.all()
        self._measured_ns = now_ns
        while self._changed:
            name = self._changed.pop()
            size = await self._disk.cache_dir_usage(name)
            if (record := self._folders.get(name)) is not None and record.size != size:
                await self._write(replace(record, size=size))
        return self.all()

    def is_used(self, name: str) -> bool:
        """Tell whether a command works with a directory."""
        return self._users[name] > 0

    @asynccontextmanager
    async def lend(
        self, cache_id: str, sharing: str, access: FileAccess, fill: Fill | None = None
    ) -> AsyncIterator[Path]:
        """Lend the directory of an id to a command; a new one is made as `access` says, and filled.

        `sharing` is shared; private: nobody else works with it, another is made if need be; or
        locked: wait until nobody else does.
        """
        name = await self._take(cache_id, sharing, access, fill)
        try:
            yield self._disk.cache_dir(name)
        finally:
            await run_to_completion(self._give_back(name))

    def lease_local_copy(self, key: str) -> AbstractAsyncContextManager[Path]:
        """Lend the copy of a client's folder; no other build has it meanwhile."""
        return self.lend(LOCAL_COPY_PREFIX + key, "private", FileAccess())

    async def retire(self, cache_id: str) -> None:
        """Let nobody find the directories of an id any more; they go with their last user."""
        names = [each.name for each in self._with_id(cache_id)]
        self._retired.update(names)
        await self.drop([name for name in names if not self.is_used(name)])

    async def drop(self, names: Sequence[str]) -> None:
        """Forget and delete directories, but those that a command works with."""
        names = [name for name in names if not self.is_used(name)]
        self._retired.update(names)  # so that no command takes one while it is deleted
        await self._records.apply([RecordChange("build folder", name, None) for name in names])
        for name in names:
            self._folders.pop(name, None)
            self._retired.discard(name)
            await self._disk.remove_cache_dir(name)

    async def _take(
        self, cache_id: str, sharing: str, access: FileAccess, fill: Fill | None
    ) -> str:
        async with self._making.setdefault(cache_id, asyncio.Lock()):
            if sharing != "private":
                async with self._freed:
                    await self._freed.wait_for(
                        lambda: self._fit(cache_id, sharing) or not self._with_id(cache_id)
                    )
            fit = self._fit(cache_id, sharing)
            if fit:
                name = fit[0]
                self._users[name] += 1
            else:
                name = await self._make(cache_id, access, fill)
            if sharing != "shared":
                self._owned.add(name)
            return name

    def _fit(self, cache_id: str, sharing: str) -> list[str]:
        """Return the directories of an id that a command may have now."""
        names = [each.name for each in self._with_id(cache_id)]
        return [name for name in names if self._is_free(name, sharing)]

    def _is_free(self, name: str, sharing: str) -> bool:
        return name not in self._owned and (sharing == "shared" or not self.is_used(name))

    def _with_id(self, cache_id: str) -> list[CacheDirRecord]:
        return [
            each
            for each in self._folders.values()
            if each.cache_id == cache_id and each.name not in self._retired
        ]

    async def _make(self, cache_id: str, access: FileAccess, fill: Fill | None) -> str:
        name = secrets.token_hex(16)
        self._users[name] += 1  # a prune sees the record before this returns
        try:
            path = await self._disk.create_cache_dir(name, access)
            if fill is not None:
                await fill(path)
            now = self._clock.now_ns()
            await self._write(
                CacheDirRecord(name=name, cache_id=cache_id, created_ns=now, used_ns=now)
            )
        except BaseException:
            del self._users[name]
            await run_to_completion(self.drop([name]))
            raise
        return name

    async def _give_back(self, name: str) -> None:
        self._users[name] -= 1
        self._owned.discard(name)
        if name in self._retired and not self.is_used(name):
            await self.drop([name])
        elif (record := self._folders.get(name)) is not None:
            self._changed.add(name)
            now = self._clock.now_ns()
            await self._write(replace(record, used_ns=now, uses=record.uses + 1))
        async with self._freed:
            self._freed.notify_all()

    async def _write(self, record: CacheDirRecord) -> None:
        self._folders[record.name] = record
        document = msgspec.json.encode(record)
        await self._records.apply([RecordChange("build folder", record.name, document)])

"""The build cache: layers that steps made, by what the steps do and read."""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager

import msgspec
from msgspec.structs import replace

from engine.builder.cache.record import StepRecord
from engine.images.record import ImageRecord
from engine.images.store import ImageStore
from engine.ports.records import RecordChange, Records

# How old the time of a layer's last use may become on disk.
_USE_NS = 60 * 10**9


class LayerCache:
    """All of it in memory, written through to the records.

    It holds the layers that it has and those below them in the image store, so that no removal of
    an image takes them. `doubles` are layers on disk whose content is there under another name as
    well; trees that stood on them were in the way of their removal. `bases` are images that builds
    stand on, whose layers and blobs stay even if the image is removed.
    """

    def __init__(self, records: Records, images: ImageStore) -> None:
        self._records = records
        self._images = images
        self._steps: dict[str, StepRecord] = {}
        self._by_key: dict[str, str] = {}
        self._users: Counter[str] = Counter()
        self._noted_ns: dict[str, int] = {}
        self._unwritten: dict[str, None] = {}
        self._synced: dict[str, str] = {}  # layers whose files are on disk, each with its blob
        self._writing = asyncio.Lock()  # keeps changes in order while one waits for the disk
        self.doubles: set[str] = set()
        self.bases: list[ImageRecord] = []
        self.has_grown = True

    async def load(self) -> None:
        """Read everything from the records."""
        found = await self._records.load("build step")
        for document in found.values():
            record = msgspec.json.decode(document, type=StepRecord)
            self._set(record)
            self._noted_ns[record.id] = record.used_ns
            self._synced[record.id] = record.blob

    def all(self) -> list[StepRecord]:
        """Return every record, in no order."""
        return list(self._steps.values())

    def get(self, layer_id: str) -> StepRecord | None:
        """Return the record of a layer that a step made, None for those of images."""
        return self._steps.get(layer_id)

    def find(self, key: str) -> StepRecord | None:
        """Return what a step with this cache key made."""
        return self._steps.get(self._by_key.get(key, ""))

    def disk_names(self, tree: Sequence[str]) -> list[str]:
        """Return the names by which a tree's layers are on disk; valid until the next await."""
        return [self._steps[each].disk_name if each in self._steps else each for each in tree]

    def add(self, record: StepRecord) -> None:
        """Remember a record; its keys lead to it from now on, and to no other.

        It is on disk after the next `write`.
        """
        for other_id in {self._by_key.get(key, "") for key in record.keys} - {record.id, ""}:
            other = self._steps[other_id]
            kept = [key for key in other.keys if key not in record.keys]
            self._set(replace(other, keys=kept))
            self._unwritten[other_id] = None
        self.has_grown |= record.id not in self._steps
        self._set(record)
        self._unwritten[record.id] = None

    def unwritten(self) -> list[StepRecord]:
        """Return what `write` is going to write."""
        return [self._steps[each] for each in self._unwritten if each in self._steps]

    async def write(self) -> None:
        """Write what was added. Errors: Internal; the next call tries again."""
        async with self._writing:  # steps that end during one sync share the next
            records = self.unwritten()
            waiting, self._unwritten = self._unwritten, {}
            try:
                await self._write(records)
            except BaseException:
                self._unwritten = {**waiting, **self._unwritten}
                raise

    async def write_ahead(self, records: Sequence[StepRecord]) -> None:
        """Write records that are to be true in a moment; readers still see those before."""
        if records:
            async with self._writing:
                await self._write(records)

    def adopt(self, record: StepRecord) -> None:
        """Let readers see what `write_ahead` wrote."""
        self._set(record)

    async def record_use(self, layer_ids: Iterable[str], now_ns: int) -> None:
        """Count a use of each; on disk the time of the last one may be a minute old."""
        late = []
        for layer_id in layer_ids:
            record = self._steps.get(layer_id)
            if record is None:
                continue
            record = replace(record, used_ns=now_ns, uses=record.uses + 1)
            self._steps[layer_id] = record
            if now_ns - self._noted_ns.get(layer_id, 0) >= _USE_NS:
                late.append(layer_id)
        if late:
            async with self._writing:
                await self._write([self._steps[each] for each in late if each in self._steps])

    async def drop(self, layer_ids: Sequence[str]) -> list[str]:
        """Forget records; return the layers that they held, as they are on disk.

        Those that a build uses stay. Nothing may stand on the others but what goes with them.
        Errors:  Internal; the next start finds the records again.
        """
        freed: list[str] = []
        present = [each for each in layer_ids if each in self._steps]  # prunes may overlap
        gone = [self._steps.pop(each) for each in present if not self.is_used(each)]
        for record in gone:
            self._noted_ns.pop(record.id, None)
            self._images.unhold(_held(record))
            freed += [record.disk_name, *record.below]
            for key in record.keys:
                if self._by_key.get(key) == record.id:
                    del self._by_key[key]
        if gone:
            async with self._writing:
                for record in gone:
                    self._synced.pop(record.id, None)
                await self._records.apply(
                    [RecordChange("build step", each.id, None) for each in gone]
                )
        return list(dict.fromkeys(freed))

    @contextmanager
    def hold(self, layer_ids: Iterable[str]) -> Iterator[None]:
        """Keep layers from being removed inside the block."""
        used = list(layer_ids)
        self.acquire(used)
        try:
            yield
        finally:
            self.release(used)

    def acquire(self, layer_ids: Iterable[str]) -> None:
        """Keep layers from being removed until `release`."""
        used = list(layer_ids)
        self._users.update(used)
        self._images.hold(used)

    def release(self, layer_ids: Iterable[str]) -> None:
        """Undo `acquire`."""
        used = list(layer_ids)
        self._users.subtract(used)
        self._users += Counter()
        self._images.unhold(used)

    def acquire_base(self, image: ImageRecord) -> None:
        """Keep all of an image that a build stands on until `release_base`."""
        self.bases.append(image)
        self._images.hold([*image.blobs, *image.chain_ids, image.id])

    def release_base(self, image: ImageRecord) -> None:
        """Undo `acquire_base`."""
        self.bases.remove(image)
        self._images.unhold([*image.blobs, *image.chain_ids, image.id])

    def is_used(self, layer_id: str) -> bool:
        """Tell whether a build works with a layer."""
        return self._users[layer_id] > 0

    def _set(self, record: StepRecord) -> None:
        before = self._steps.get(record.id)
        self._images.hold(_held(record))
        if before is not None:
            self._images.unhold(_held(before))
            for key in before.keys:
                if self._by_key.get(key) == record.id:
                    del self._by_key[key]
        self._steps[record.id] = record
        self._by_key.update(dict.fromkeys(record.keys, record.id))

    async def _write(self, records: Sequence[StepRecord]) -> None:
        if not records:
            return
        changes = [
            RecordChange("build step", each.id, msgspec.json.encode(each)) for each in records
        ]
        # After a power cut, a record without its files would put empty files into images.
        if any(self._synced.get(each.id) != each.blob for each in records):
            await self._records.sync_files()
            self._synced.update({each.id: each.blob for each in records})
        await self._records.apply(changes)
        self._noted_ns.update({each.id: each.used_ns for each in records})


def _held(record: StepRecord) -> list[str]:
    return [record.id, record.disk_name, *record.below, *([record.blob] if record.blob else [])]

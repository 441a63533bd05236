"""The volume store: an in-memory table of volumes, written through to the database.

It also tracks the containers that reference and mount each volume.
"""

from __future__ import annotations

import asyncio
from collections.abc import Collection, Iterable, Sequence
from weakref import WeakValueDictionary

import msgspec

from engine.ports.records import RecordChange, RecordKind, Records
from engine.volumes.record import VolumeRecord
from skep.api.errors import NoSuchVolume
from skep.process.notifier import Notifier


class VolumeStore:
    """Volumes by name. References are not persisted: restoring the containers rebuilds them.

    `references` are the containers that use a volume, running or not; `active_mounts` are the
    running containers that have it mounted. `changed` is notified after each change of a record.
    """

    def __init__(self, records: Records) -> None:
        self.changed = Notifier()
        self._records = records
        self._volumes: dict[str, VolumeRecord] = {}
        self._references: dict[str, dict[str, None]] = {}
        self._active_mounts: dict[str, dict[str, None]] = {}
        # A lock exists while it is held or waited for.
        self._locks: WeakValueDictionary[str, asyncio.Lock] = WeakValueDictionary()

    @property
    def unfiltered(self) -> VolumeStore:
        """The underlying store, without per-user filtering. Used to track plugin volumes."""
        return self

    async def load(self) -> None:
        """Load all volumes from the database."""
        documents = await self._records.load("plugin volume") | await self._records.load("volume")
        self._volumes = {
            key: msgspec.json.decode(document, type=VolumeRecord)
            for key, document in sorted(documents.items())
        }

    def all(self) -> list[VolumeRecord]:
        """Return all volumes, sorted by name."""
        return sorted(
            (record for record in self._volumes.values() if not record.removing),
            key=lambda record: record.name,
        )

    def list_local(self) -> list[VolumeRecord]:
        """Return the local volumes, sorted by name."""
        return [record for record in self.all() if record.is_local]

    def list_by_prefix(self, prefix: str) -> list[VolumeRecord]:
        """Return the volumes whose names have a prefix, in no order."""
        names = [name for name in self._volumes if name.startswith(prefix)]
        return [record for record in map(self.find, names) if record is not None]

    def interrupted_removals(self) -> list[VolumeRecord]:
        """Return the local volumes whose removal was interrupted."""
        return [record for record in self._volumes.values() if record.removing and record.is_local]

    def list_plugin_volumes(self) -> list[VolumeRecord]:
        """Return the volumes of plugins, including those that are being removed."""
        return [record for record in self._volumes.values() if not record.is_local]

    def find_any(self, name: str) -> VolumeRecord | None:
        """Return a volume even if it is being removed; None if there is none."""
        return self._volumes.get(name)

    def find(self, name: str) -> VolumeRecord | None:
        """Return a volume, or None if it does not exist or is being removed."""
        record = self._volumes.get(name)
        return None if record is None or record.removing else record

    def get(self, name: str) -> VolumeRecord:
        """Return a volume. Errors: NoSuchVolume."""
        record = self.find(name)
        if record is None:
            raise NoSuchVolume(name)
        return record

    async def put(self, record: VolumeRecord) -> None:
        """Store a volume's record.

        Memory is updated before the database, so that no container can acquire a volume that is
        being marked `removing`. A failed write restores the previous record.
        """
        previous = self._volumes.get(record.name)
        self._volumes[record.name] = record
        try:
            await self._records.apply([_to_change(record)])
        except BaseException:
            if previous is None:
                del self._volumes[record.name]
            else:
                self._volumes[record.name] = previous
            raise
        finally:
            self.changed.notify()

    async def apply(self, records: Sequence[VolumeRecord], dropped: Collection[str] = ()) -> None:
        """Store and delete records of local volumes in one transaction. Requires their locks."""
        deletions = [RecordChange("volume", name, None) for name in dropped]
        await self._records.apply([*deletions, *map(_to_change, records)])
        for name in dropped:
            del self._volumes[name]
        self._volumes.update((record.name, record) for record in records)
        self.changed.notify()

    async def add_unknown(self, records: Iterable[VolumeRecord]) -> None:
        """Store new records in one transaction, skipping names that exist or are locked."""
        added = {
            record.name: record
            for record in records
            if record.name not in self._volumes and not self.is_busy(record.name)
        }
        self._volumes.update(added)
        if added:
            self.changed.notify()
        await self._records.apply([*map(_to_change, added.values())])

    async def drop(self, name: str) -> None:
        """Delete a volume's record; does nothing if there is none."""
        if record := self._volumes.get(name):
            await self._records.apply([RecordChange(_get_kind(record), name, None)])
            self._volumes.pop(name, None)
            self.changed.notify()

    def is_busy(self, name: str) -> bool:
        """Return whether an operation holds a volume's lock, or waits for it."""
        return name in self._locks

    def lock(self, name: str) -> asyncio.Lock:
        """Return the lock that serializes operations on one volume's directory."""
        return self._locks.setdefault(name, asyncio.Lock())

    def acquire(self, name: str, container_id: str) -> None:
        """Add a container to the volume's references."""
        self._references.setdefault(name, {})[container_id] = None

    def release(self, name: str, container_id: str) -> None:
        """Remove a container from the volume's references, if it is among them."""
        _discard(self._references, name, container_id)

    def references(self, name: str) -> list[str]:
        """Return the ids of the containers that use the volume, in order of acquisition."""
        return list(self._references.get(name, ()))

    def add_mount(self, name: str, container_id: str) -> None:
        """Record that a running container has mounted the volume."""
        self._active_mounts.setdefault(name, {})[container_id] = None

    def remove_mount(self, name: str, container_id: str) -> None:
        """Record that a container has unmounted the volume, if it had mounted it."""
        _discard(self._active_mounts, name, container_id)

    def active_mounts(self, name: str) -> list[str]:
        """Return the ids of the running containers that use the volume."""
        return list(self._active_mounts.get(name, ()))


def _get_kind(record: VolumeRecord) -> RecordKind:
    # A separate record kind keeps older daemons from creating directories for plugin volumes.
    return "volume" if record.is_local else "plugin volume"


def _to_change(record: VolumeRecord) -> RecordChange:
    return RecordChange(_get_kind(record), record.name, msgspec.json.encode(record))


def _discard(ids_by_volume: dict[str, dict[str, None]], name: str, container_id: str) -> None:
    container_ids = ids_by_volume.get(name, {})
    container_ids.pop(container_id, None)
    if not container_ids:
        ids_by_volume.pop(name, None)

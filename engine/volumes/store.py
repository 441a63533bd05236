"""Volumes in memory, written through to the records, with their users and mounts."""

from __future__ import annotations

import asyncio
from weakref import WeakValueDictionary

import msgspec

from api.errors import NoSuchVolume
from engine.ports.records import RecordChange, Records
from engine.volumes.record import VolumeRecord


class VolumeStore:
    """Volumes by name. Uses are not persisted: the restore of containers repeats them.

    `holders` are the containers that use the volume, running or not; `mounters` the running ones.
    """

    def __init__(self, records: Records) -> None:
        self._records = records
        self._volumes: dict[str, VolumeRecord] = {}
        self._holders: dict[str, dict[str, None]] = {}
        self._mounters: dict[str, dict[str, None]] = {}
        # A lock exists while it is held or waited for.
        self._locks: WeakValueDictionary[str, asyncio.Lock] = WeakValueDictionary()

    async def load(self) -> None:
        """Read all volumes from the records."""
        documents = await self._records.load("volume")
        self._volumes = {
            key: msgspec.json.decode(document, type=VolumeRecord)
            for key, document in sorted(documents.items())
        }

    def all(self) -> list[VolumeRecord]:
        """Return every volume, by name."""
        return sorted(
            (each for each in self._volumes.values() if not each.removing), key=lambda v: v.name
        )

    def removals(self) -> list[VolumeRecord]:
        """Return the volumes whose removal was interrupted."""
        return [each for each in self._volumes.values() if each.removing]

    def find(self, name: str) -> VolumeRecord | None:
        """Return a volume, None if there is none."""
        record = self._volumes.get(name)
        return None if record is None or record.removing else record

    def get(self, name: str) -> VolumeRecord:
        """Return a volume. Errors: NoSuchVolume."""
        record = self.find(name)
        if record is None:
            raise NoSuchVolume(name)
        return record

    async def put(self, record: VolumeRecord) -> None:
        """Write a volume; in memory first, so that no container acquires it during its removal."""
        before = self._volumes.get(record.name)
        self._volumes[record.name] = record
        try:
            await self._records.apply(
                [RecordChange("volume", record.name, msgspec.json.encode(record))]
            )
        except BaseException:
            if before is None:
                del self._volumes[record.name]
            else:
                self._volumes[record.name] = before
            raise

    async def drop(self, name: str) -> None:
        """Delete a volume's record; does nothing if there is none."""
        await self._records.apply([RecordChange("volume", name, None)])
        self._volumes.pop(name, None)

    def lock(self, name: str) -> asyncio.Lock:
        """Return the lock that serialises operations on one volume's directory."""
        return self._locks.setdefault(name, asyncio.Lock())

    def hold(self, name: str, container_id: str) -> None:
        """Add a container to the volume's holders."""
        self._holders.setdefault(name, {})[container_id] = None

    def let_go(self, name: str, container_id: str) -> None:
        """Remove a container from the holders; does nothing if it is none."""
        _discard(self._holders, name, container_id)

    def holders(self, name: str) -> list[str]:
        """Return the ids of the containers that use the volume, in order of acquisition."""
        return list(self._holders.get(name, ()))

    def begin_mount(self, name: str, container_id: str) -> None:
        """Add a running container to the volume's mounters."""
        self._mounters.setdefault(name, {})[container_id] = None

    def end_mount(self, name: str, container_id: str) -> bool:
        """Remove a container from the mounters; return whether it was one."""
        return _discard(self._mounters, name, container_id)

    def mounters(self, name: str) -> list[str]:
        """Return the ids of the running containers that use the volume."""
        return list(self._mounters.get(name, ()))


def _discard(uses: dict[str, dict[str, None]], name: str, container_id: str) -> bool:
    holders = uses.get(name)
    if holders is None or container_id not in holders:
        return False
    del holders[container_id]
    if not holders:
        del uses[name]
    return True

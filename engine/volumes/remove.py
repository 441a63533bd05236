"""Remove a volume."""

from __future__ import annotations

from collections.abc import Callable, Sequence

import msgspec

from api.errors import Conflict
from engine.core.volume import DRIVER
from engine.volumes.env import VolumesEnv
from engine.volumes.record import VolumeRecord


class VolumeInUse(Conflict):
    """Containers, running or not, still use the volume."""

    def __init__(self, name: str, container_ids: Sequence[str]) -> None:
        super().__init__(f"remove {name}: volume is in use - [{', '.join(container_ids)}]")


async def remove(
    env: VolumesEnv,
    name: str,
    *,
    force: bool = False,
    check: Callable[[VolumeRecord], None] | None = None,
) -> None:
    """Delete a volume and its content; with `force`, a missing volume is not an error.

    `check` may refuse the volume, and runs once its name cannot pass to another.
    Errors:  NoSuchVolume, VolumeInUse, Internal.
    """
    async with env.store.lock(name):
        record = env.store.find(name) if force else env.store.get(name)
        if record is None:
            return
        if check is not None:
            check(record)
        container_ids = env.store.references(name)
        if container_ids:
            raise VolumeInUse(name, container_ids)
        await env.store.put(msgspec.structs.replace(record, removing=True))
        await env.disk.unmount(name)
        await env.disk.remove(name)
        await env.store.drop(name)
    env.events.publish("volume", "destroy", name, {"driver": DRIVER}, owner=record.stack)

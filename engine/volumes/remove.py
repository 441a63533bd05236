"""Remove a volume."""

from __future__ import annotations

from collections.abc import Callable, Sequence

from engine.core.volume import ANONYMOUS_LABEL
from engine.plugins.volumes import driver
from engine.volumes.driver import get_driver
from engine.volumes.env import VolumesEnv
from engine.volumes.record import VolumeRecord
from skep.api.errors import Conflict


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

    `check` may raise to veto the removal. The volume cannot be replaced between the check and
    the removal.
    Errors:  NoSuchVolume, VolumeInUse, Internal; a plugin's errors.
    """
    record = env.store.find(name)
    if force and record and not record.is_local and ANONYMOUS_LABEL in (record.labels or {}):
        # Neither a container's removal nor the daemon's start may wait for a plugin.
        _check_removal(env, record, check)
        await driver.remove_in_background(env, name)
    else:
        async with env.store.lock(name):
            record = env.store.find(name) if force else env.store.get(name)
            if record is None:
                return
            _check_removal(env, record, check)
            await get_driver(env, record).remove(record, force=force)
    env.events.publish("volume", "destroy", name, {"driver": record.driver}, owner=record.stack)


def _check_removal(
    env: VolumesEnv, record: VolumeRecord, check: Callable[[VolumeRecord], None] | None
) -> None:
    if check is not None:
        check(record)
    if container_ids := env.store.references(record.name):
        raise VolumeInUse(record.name, container_ids)

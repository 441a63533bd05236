"""Create a volume, or return the existing volume with that name."""

from __future__ import annotations

from collections.abc import Mapping

from api.errors import Conflict, InvalidArgument, NotFound
from api.ids import new_id
from engine.core.volume import ANONYMOUS_LABEL, DRIVER, check_name, check_options
from engine.volumes.env import VolumesEnv
from engine.volumes.record import VolumeRecord
from process.times import to_api_time

_SECOND_NS = 1_000_000_000


class NoSuchVolumeDriver(NotFound):
    """Only the local driver is built in."""

    def __init__(self, name: str, driver: str) -> None:
        reason = f'error looking up volume plugin {driver}: plugin "{driver}" not found'
        super().__init__(f"create {name}: {reason}")


class VolumeDirectoryNotEmpty(Conflict):
    """The directory of a new volume already contains files that Skep did not create."""

    def __init__(self, name: str, path: str) -> None:
        super().__init__(
            f"create {name}: {path} contains files that do not belong to a Skep volume: move them "
            "elsewhere first, or use them in place with type=bind"
        )


async def create(
    env: VolumesEnv,
    name: str = "",
    *,
    driver: str = "",
    options: Mapping[str, str] | None = None,
    labels: Mapping[str, str] | None = None,
    owner: str = "",
) -> VolumeRecord:
    """Return the named volume, creating it if necessary; without a name, create an anonymous one.

    As in Docker, an existing volume is returned unchanged, and `labels` and `options` are ignored.
    Errors:  InvalidArgument (name, options), NoSuchVolumeDriver, VolumeDirectoryNotEmpty, Internal.
    """
    if not name:
        name = new_id()
        labels = {**(labels or {}), ANONYMOUS_LABEL: ""}
    if driver not in {"", DRIVER}:
        raise NoSuchVolumeDriver(name, driver)
    _validate(name, options or {})
    async with env.store.lock(name):
        existing = env.store.find(name)
        if existing is not None:
            return existing
        return await _create_new(env, name, options, labels, owner)


def _validate(name: str, options: Mapping[str, str]) -> None:
    try:
        check_name(name)
        check_options(options)
    except InvalidArgument as error:
        raise InvalidArgument(f"create {name}: {error.message}") from error


async def _create_new(
    env: VolumesEnv,
    name: str,
    options: Mapping[str, str] | None,
    labels: Mapping[str, str] | None,
    owner: str,
) -> VolumeRecord:
    record = VolumeRecord(
        name=name,
        created=to_api_time(env.clock.now_ns() // _SECOND_NS * _SECOND_NS),
        labels=None if labels is None else dict(labels),
        options=dict(options or {}),
        owner=owner,
    )
    if await env.disk.has_files(name):
        raise VolumeDirectoryNotEmpty(name, str(env.disk.mountpoint(name).parent))
    # Create the directory first: after a crash, an empty directory is harmless, unlike a record
    # without a directory.
    await env.disk.create(name)
    try:
        await env.store.put(record)
    except BaseException:
        await env.disk.remove(name)
        raise
    env.events.publish("volume", "create", name, {"driver": DRIVER}, owner=record.stack)
    return record

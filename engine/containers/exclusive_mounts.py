"""Let a container start only beside the permitted writers of its data.

Every start passes `admit_writer`. The rules are in skep/api/writers.py, and the container store
indexes the writers that run, or would start at the next boot.
"""

from __future__ import annotations

from contextlib import AbstractContextManager, nullcontext
from pathlib import Path

from msgspec.structs import replace

from engine.containers.env import ContainersEnv
from engine.containers.record import ContainerRecord
from engine.containers.writers import list_writable_mounts, to_writer
from engine.runtime.core.mount_record import MountRecord
from skep.api.behavior_changes.v0_5_data import SECOND_DATABASE_SERVERS
from skep.api.writers import WriteConflict, WriterKind, find_bound_folder


async def with_real_paths(env: ContainersEnv, record: ContainerRecord) -> ContainerRecord:
    """Return the record with the data that its mounts really lead to, in `real_paths`."""
    mounts = list_writable_mounts(record)
    folders = {mount.destination: path for mount in mounts if (path := _find_folder(env, mount))}
    if not folders:
        return record
    resolved = await env.files.resolve_paths([*folders.values()])
    real_paths = {target: _to_location(env, resolved[path]) for target, path in folders.items()}
    return replace(record, real_paths=real_paths)


def admit_writer(env: ContainersEnv, record: ContainerRecord) -> AbstractContextManager[None]:
    """Reserve a container's data until the store shows it as running. Errors: SecondWriter."""
    if not record.mounts:
        return nullcontext()
    return env.store.writers.admit(to_writer(record), ignores_guesses=_ignores_guesses(env))


async def find_write_conflict(env: ContainersEnv, record: ContainerRecord) -> WriteConflict | None:
    """Return the conflict for which a container's start would be refused now, if any."""
    writer = to_writer(await with_real_paths(env, record))
    return env.store.writers.find_conflict(writer, ignores_guesses=_ignores_guesses(env))


def map_long_lived_writers(env: ContainersEnv) -> dict[str, str]:
    """Map volumes and folders to the name of a long-lived writer outside the swarm.

    Short-lived containers are left out, since the result would soon be stale.
    """
    return {
        access.source: writer.name
        for writer in sorted(env.store.writers, key=lambda writer: writer.name)
        if writer.kind is WriterKind.LONG_LIVED
        for access in writer.accesses
    }


def _ignores_guesses(env: ContainersEnv) -> bool:
    return SECOND_DATABASE_SERVERS.is_disabled_at(env.settings.compatibility_level)


def _find_folder(env: ContainersEnv, mount: MountRecord) -> str:
    if mount.kind == "bind":
        return mount.source
    volume = env.volumes.store.unfiltered.find(mount.volume)
    return find_bound_folder(volume.options) if volume and volume.is_local else ""


def _to_location(env: ContainersEnv, path: str) -> str:
    """Return `VOLUME/SUBPATH` for a path in a volume's directory, and any other path as it is."""
    parent, separator, subpath = f"{path}/".partition("/_data/")
    name = parent.rpartition("/")[2]
    is_volume = separator and name and env.volumes.disk.mountpoint(name).parent == Path(parent)
    return f"{name}/{subpath}" if is_volume else path

"""Replace a volume's data by renaming volumes. The old data stays, as a kept copy.

One transaction writes the new records, each with its former name. Then the directories are renamed,
and the former names are erased. `finish_renames` completes this after a crash.

Stopped containers keep their references to a name, and start with the data that has it by then.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Sequence
from contextlib import AsyncExitStack, asynccontextmanager

from msgspec.structs import replace

from engine.core.volume import ANONYMOUS_LABEL, check_name
from engine.volumes.driver import VolumeDirectoryNotEmpty
from engine.volumes.env import VolumesEnv
from engine.volumes.record import VolumeRecord, format_created
from engine.volumes.recovery import save_note
from engine.volumes.staging import check_not_mounted, get_plain_volume
from skep.api.errors import Conflict, SkepError
from skep.api.labels.table.services import (
    VOLUME_BACKGROUND,
    VOLUME_CLAIM,
    VOLUME_COPY_OF,
    VOLUME_STAGING,
)
from skep.api.types.data.volume_steps import VolumeDefinition, build_staging_name
from skep.process.tasks import run_to_completion

_MARKS = (VOLUME_STAGING.name, VOLUME_BACKGROUND.name, VOLUME_COPY_OF.name, ANONYMOUS_LABEL)


async def install(
    env: VolumesEnv, source: str, volume: VolumeDefinition, sequence: int, kept_name: str
) -> str:
    """Rename a staging volume or a kept copy; return the name of the replaced data, if any.

    Errors:  Conflict (also if the call is outdated), NoSuchVolume, UnsupportedVolume,
             VolumeMounted, InvalidArgument (a name), Internal.
    """
    name = volume.Name
    async with _lock_names(env, source, name, kept_name):
        current = env.store.find(name)
        if current is not None and current.sequence == sequence:
            return _find_kept_name(env, name, kept_name)
        if any(r.sequence > sequence for r in env.store.all() if name in (r.name, r.copy_of)):
            raise Conflict(f"a later operation has already replaced or moved the volume {name}")
        record = get_plain_volume(env, source)
        if not (record.staging_for or record.copy_of):
            raise Conflict(f"the volume {source} is neither a staging volume nor a kept copy")
        labels = {key: text for key, text in volume.Labels.items() if key not in _MARKS}
        if current is not None and (claim := (current.labels or {}).get(VOLUME_CLAIM.name)):
            labels[VOLUME_CLAIM.name] = claim  # or a prune could delete it before its task starts
        installed = replace(
            record,
            name=name,
            labels=labels or None,
            owner=volume.Owner,
            sequence=sequence,
            renamed_from=source,
        )
        kept = [] if current is None else [_build_kept_copy(env, name, sequence, kept_name)]
        await run_to_completion(_rename(env, [*kept, installed]))
    return kept_name if kept else ""


async def retire(env: VolumesEnv, name: str, sequence: int, kept_name: str) -> str:
    """Turn a volume into a kept copy, and return its name; "" if it is missing or newer.

    Errors:  Conflict, UnsupportedVolume, VolumeMounted, InvalidArgument (a name), Internal.
    """
    async with _lock_names(env, name, kept_name):
        current, kept = env.store.find(name), env.store.find(kept_name)
        is_done = kept is not None and (kept.copy_of, kept.sequence) == (name, sequence)
        if not is_done and current is not None and current.sequence <= sequence:
            await run_to_completion(
                _rename(env, [_build_kept_copy(env, name, sequence, kept_name)])
            )
        return _find_kept_name(env, name, kept_name)


async def restage(env: VolumesEnv, source: str, operation_id: str, index: int) -> None:
    """Give a staging volume, if it exists, to an operation that lacks its nth one.

    Errors:  VolumeMounted, Conflict, Internal.
    """
    name = build_staging_name(operation_id, index)
    async with _lock_names(env, source, name):
        record = env.store.find(source)
        if record is not None and record.staging_for and env.store.find(name) is None:
            labels = {VOLUME_STAGING.name: operation_id}
            renamed = replace(record, name=name, labels=labels, renamed_from=source)
            await run_to_completion(_rename(env, [renamed]))


async def finish_renames(env: VolumesEnv) -> None:
    """Complete the renames that a crash has interrupted. Errors: Internal."""
    records = [record for record in env.store.list_local() if record.renamed_from]
    # A kept copy comes first, because it makes room for the new data.
    for record in sorted(records, key=lambda record: not record.copy_of):
        await env.disk.rename(record.renamed_from, record.name)
    if records:
        await env.store.apply([replace(record, renamed_from="") for record in records])


@asynccontextmanager
async def _lock_names(env: VolumesEnv, *names: str) -> AsyncIterator[None]:
    async with AsyncExitStack() as locks:
        for name in sorted(set(names)):
            check_name(name)
            await locks.enter_async_context(env.store.lock(name))
        yield


def _find_kept_name(env: VolumesEnv, name: str, kept_name: str) -> str:
    kept = env.store.find(kept_name)
    return kept_name if kept is not None and kept.copy_of == name else ""


def _build_kept_copy(env: VolumesEnv, name: str, sequence: int, kept_name: str) -> VolumeRecord:
    record = get_plain_volume(env, name)
    labels = {key: text for key, text in (record.labels or {}).items() if key != VOLUME_CLAIM.name}
    labels.pop(ANONYMOUS_LABEL, None)
    return replace(
        record,
        name=kept_name,
        created=format_created(env.clock.now_ns()),
        labels={**labels, VOLUME_COPY_OF.name: name},
        sequence=sequence,
        renamed_from=name,
    )


async def _rename(env: VolumesEnv, records: Sequence[VolumeRecord]) -> None:
    """Rename volumes in this order: all of them, or none. The caller holds all names' locks."""
    old_records = [env.store.get(record.renamed_from) for record in records]
    old_names, new_names = ({record.name for record in group} for group in (old_records, records))
    for name in old_names:
        check_not_mounted(env, name)
    for name in new_names - old_names:
        await _clear_name(env, name)
    await env.store.apply(records, dropped=old_names - new_names)
    renamed: list[VolumeRecord] = []
    try:
        for record in records:
            await env.disk.rename(record.renamed_from, record.name)
            renamed.append(record)
    except SkepError:  # such as a full disk
        for record in reversed(renamed):
            await env.disk.rename(record.name, record.renamed_from)
        await env.store.apply(old_records, dropped=new_names - old_names)
        raise
    await env.store.apply([replace(record, renamed_from="") for record in records])
    for record in records:
        await save_note(env, record)
    for action, group in (("destroy", old_records), ("create", records)):
        for record in group:
            attributes = {"driver": record.driver}
            env.events.publish("volume", action, record.name, attributes, owner=record.stack)


async def _clear_name(env: VolumesEnv, name: str) -> None:
    """Check that a name is free, and remove an empty directory that a crash has left there."""
    if env.store.find_any(name) is not None:
        raise Conflict(f"a volume named {name} already exists: remove it, and try again")
    if await env.disk.has_files(name):
        raise VolumeDirectoryNotEmpty(name, str(env.disk.mountpoint(name).parent))
    await env.disk.remove(name)

"""Recover volumes after the loss of the database, from a copy of each record beside its files."""

from __future__ import annotations

from contextlib import suppress

import msgspec
import structlog
from msgspec.structs import replace

from engine.core.volume import ANONYMOUS_LABEL
from engine.volumes.env import VolumesEnv
from engine.volumes.record import VolumeRecord, format_created

log = structlog.get_logger(__name__)


async def save_note(env: VolumesEnv, record: VolumeRecord) -> None:
    """Copy the record of a named local volume to its directory."""
    # A recovered anonymous volume has lost its container. With its label, a prune would delete it.
    if record.is_local and ANONYMOUS_LABEL not in (record.labels or {}):
        await env.disk.write_note(
            record.name, msgspec.json.encode(replace(record, renamed_from=""))
        )


async def adopt_directories(env: VolumesEnv) -> None:
    """Create the missing records of the volumes on the disk."""
    for name, note in (await env.disk.list_recoverable()).items():
        if env.store.find(name) is None:
            await env.store.put(_parse_note(name, note, format_created(env.clock.now_ns())))
            log.warning("volume.recovered", volume=name, reason="the database is new")


def _parse_note(name: str, note: bytes, now: str) -> VolumeRecord:
    with suppress(msgspec.MsgspecError, UnicodeError):
        record = msgspec.json.decode(note, type=VolumeRecord)
        # With another name, the note predates a rename, and may mark live data as a staging volume.
        if record.name == name:
            return record
    return VolumeRecord(name=name, created=now)

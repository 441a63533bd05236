"""List the engine's named volumes for the managers."""

from __future__ import annotations

from msgspec.structs import replace

from engine.containers.env import ContainersEnv
from engine.containers.exclusive_mounts import map_long_lived_writers
from engine.core.volume import ANONYMOUS_LABEL
from engine.volumes.record import VolumeRecord
from engine.volumes.store import VolumeStore
from skep.api.previews import read_preview_id
from skep.api.types.data.node_volumes import MAX_TEXT_LENGTH, ReportedVolume, classify_storage


def list_named_volumes(store: VolumeStore) -> list[ReportedVolume]:
    """Return the named volumes other than staging volumes, most important first.

    Volumes that belong to a stack or a service come first, followed by volumes in use. Ties are
    sorted oldest first. A truncated report thus keeps service volumes and drops short-lived ones.
    """

    def rank(record: VolumeRecord) -> tuple[bool, bool, str]:
        is_claimed = record.is_claimed
        belongs_to_service = is_claimed or bool(record.stack or record.copy_of)
        return not belongs_to_service, not store.references(record.name), record.created

    return [
        ReportedVolume(
            Name=record.name,
            Driver=record.driver[:MAX_TEXT_LENGTH],
            Storage=classify_storage(record.driver, record.options, record.scope).value,
            CreatedAt=record.created[:MAX_TEXT_LENGTH],
            Owner=record.stack[:MAX_TEXT_LENGTH],
            CopyOf=record.copy_of[:MAX_TEXT_LENGTH],
            PreviewID=read_preview_id(record.labels)[:MAX_TEXT_LENGTH],
        )
        for record in sorted(filter(_is_named, store.all()), key=rank)
        if not record.staging_for
    ]


def list_volumes_with_writers(env: ContainersEnv) -> list[ReportedVolume]:
    """Return the named volumes, each with a container outside the swarm that can write to it."""
    writers = map_long_lived_writers(env)
    return [
        replace(volume, Writer=writers.get(volume.Name, "")[:MAX_TEXT_LENGTH])
        for volume in list_named_volumes(env.volumes.store)
    ]


def _is_named(record: VolumeRecord) -> bool:
    # Skip names that are too long to report. Only plugin volumes can have such names.
    return ANONYMOUS_LABEL not in (record.labels or {}) and len(record.name) <= MAX_TEXT_LENGTH

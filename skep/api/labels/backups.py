"""Read the `skep.backup.*` labels of a service, and of the volumes that it mounts."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from msgspec import UNSET
from msgspec.structs import replace

from skep.api.labels.standby_copies import get_standby_labels
from skep.api.labels.table.backups import (
    BACKUP_AFTER,
    BACKUP_BEFORE,
    BACKUP_DUMP,
    BACKUP_LOAD,
    BACKUP_QUERY,
    BACKUP_REPOSITORY,
    BACKUPS,
)
from skep.api.labels.table.databases import DATABASE, DatabaseKind
from skep.api.types.containers import Mount, VolumeOptions
from skep.api.types.services import ServiceSpec
from skep.api.types.tasks import TaskSpec

COMMAND_LABELS: Final = (BACKUP_DUMP, BACKUP_LOAD, BACKUP_BEFORE, BACKUP_AFTER, BACKUP_QUERY)


def select_backup_labels(labels: Mapping[str, str]) -> dict[str, str]:
    """Return the backup labels among an object's labels."""
    return {key: text for key, text in labels.items() if key.startswith(BACKUPS.prefix)}


def get_mount_backup_labels(mount: Mount) -> dict[str, str]:
    """Return the backup labels of a mount's volume."""
    return select_backup_labels((mount.VolumeOptions and mount.VolumeOptions.Labels) or {})


def map_mount_backup_labels(spec: ServiceSpec) -> dict[str, dict[str, str]]:
    """Map the target of each mount that has backup labels to these labels."""
    container = spec.TaskTemplate.ContainerSpec
    mounts = container.Mounts if container else ()
    return {mount.Target: labels for mount in mounts if (labels := get_mount_backup_labels(mount))}


def list_backup_labels(spec: ServiceSpec) -> list[dict[str, str]]:
    """Return the backup labels of a service, and those of each mount, omitting empty sets."""
    return [
        *filter(None, [select_backup_labels(spec.Labels), *map_mount_backup_labels(spec).values()])
    ]


def has_backup_settings(spec: ServiceSpec) -> bool:
    """Return whether a service has backup labels, or a recipe that supplies some."""
    return DATABASE.read(spec.Labels) is not DatabaseKind.NONE or bool(list_backup_labels(spec))


def list_repository_names(spec: ServiceSpec) -> list[str]:
    """Return the secrets that a service and its mounts name as repositories."""
    names = (BACKUP_REPOSITORY.read(labels) for labels in list_backup_labels(spec))
    return [*dict.fromkeys(filter(None, names))]


def strip_backup_labels(template: TaskSpec) -> TaskSpec:
    """Return a task template without the backup and standby labels of its mounts, for comparisons.

    Only managers read these labels, so a change need not replace tasks.
    """
    container = template.ContainerSpec
    if container is None or not container.Mounts:
        return template
    mounts = [*map(_strip_mount, container.Mounts)]
    return replace(template, ContainerSpec=replace(container, Mounts=mounts))


def _strip_mount(mount: Mount) -> Mount:
    options = mount.VolumeOptions
    omitted = get_mount_backup_labels(mount) | get_standby_labels(mount)
    if not options:
        return mount
    labels = {key: text for key, text in (options.Labels or {}).items() if key not in omitted}
    options = replace(options, Labels=labels or UNSET)
    return replace(mount, VolumeOptions=UNSET if options == VolumeOptions() else options)

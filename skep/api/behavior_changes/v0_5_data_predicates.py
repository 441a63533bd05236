"""Conditions on the volumes, writers and backups of stored services, for the rows of 0.5.0.

Specs do not show a stack's defaults, an image's volumes or a volume's node. So each stack counts
as having homes for its data, and only constraints keep two services apart.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator
from typing import Final

from msgspec.structs import replace

from skep.api.behavior_changes.specs import get_container, get_stack
from skep.api.behavior_changes.stored import Predicate, StoredObjects
from skep.api.databases import declares_database
from skep.api.labels.autoscale import is_scaled_automatically
from skep.api.labels.backups import get_mount_backup_labels, list_backup_labels
from skep.api.labels.row import Label
from skep.api.labels.table.backups import (
    BACKUP_BEFORE,
    BACKUP_DUMP,
    BACKUP_LOAD,
    BACKUP_ON_DEPLOY,
    BACKUP_REPOSITORY,
    BACKUP_SCHEDULE,
    BACKUP_STOP,
)
from skep.api.labels.table.services import STATEFUL
from skep.api.labels.volume_use import get_volume_use
from skep.api.types.containers import Mount
from skep.api.types.data.claims import SINGLE_LABEL, VolumeUse
from skep.api.types.data.node_volumes import VolumeStorage, classify_storage
from skep.api.types.deploys.stacks import NAMESPACE_LABEL
from skep.api.types.services import ServiceSpec
from skep.api.writer_index import WriterIndex
from skep.api.writers import (
    WriteAccess,
    Writer,
    build_accesses,
    get_server_mark,
    get_writer_image,
    iter_writable_mounts,
    select_writer_labels,
)

_SERVICE_NAME: Final = re.compile(r"\{\{\s*\.Service\.Name\s*\}\}")
_SHELL_ARGUMENT: Final = re.compile(r"\$\{?[0-9@*#]")
_PER_REPLICA: Final = ".Task."
_SINGLE_VALUED: Final = re.compile(r"\s*([\w.-]+)\s*==\s*([^/]*?)\s*")


def list_second_servers(stored: StoredObjects) -> Iterator[str]:
    """Name the services that would be refused, or would wait, as a database's second server."""
    specs = {spec.Name: spec for spec in stored.services if _count_replicas(spec)}
    index = WriterIndex(map(_to_writer, specs.values()))
    for writer in index:
        spec = specs[writer.id]
        older = {
            conflict.rival.id for conflict in index.iter_conflicts(writer, ignores_guesses=True)
        }
        rival_ids = {conflict.rival.id for conflict in index.iter_conflicts(writer)} - older
        if _has_replicas_on_one_database(spec, writer) or any(
            _may_share_node(spec, specs[rival_id]) for rival_id in rival_ids
        ):
            yield spec.Name


def has_guarded_data(spec: ServiceSpec) -> bool:
    """Return whether a service has a database, or other data with one writer."""
    return any(access.is_guarded or access.is_database for access in _to_writer(spec).accesses)


def has_database_mount(spec: ServiceSpec) -> bool:
    """Return whether a service writes to a database's volume or folder."""
    return any(access.is_database for access in _to_writer(spec).accesses)


def has_volume(spec: ServiceSpec) -> bool:
    """Return whether a service writes to a volume on its node's disk, other than a cache."""
    return bool(_list_volumes(spec))


def has_several_volumes(spec: ServiceSpec) -> bool:
    """Return whether a service writes to two or more such volumes."""
    return len(_list_volumes(spec)) > 1


def has_volume_without_home(spec: ServiceSpec) -> bool:
    """Return whether a replicated service writes to a volume that does not bind it to a node."""
    return spec.Mode.Replicated is not None and has_volume(spec) and not _has_homes(spec)


def has_backup_labels_without_home(spec: ServiceSpec) -> bool:
    """Return whether such a service has backup labels, which show that its data matters."""
    return has_volume_without_home(spec) and bool(list_backup_labels(spec))


def copies_live_files(spec: ServiceSpec) -> bool:
    """Return whether a service's backups neither stop it nor run a command in it."""
    return not any(_has_label(spec, label) for label in (BACKUP_STOP, BACKUP_DUMP, BACKUP_BEFORE))


def has_automatic_backups(spec: ServiceSpec) -> bool:
    """Return whether a schedule or a deploy starts backups of a service's volumes."""
    return _has_label(spec, BACKUP_SCHEDULE) or _has_label(spec, BACKUP_ON_DEPLOY)


def has_stop_backups(spec: ServiceSpec) -> bool:
    """Return whether a service stops for its backups."""
    return _has_label(spec, BACKUP_STOP)


def has_load(spec: ServiceSpec) -> bool:
    """Return whether a service has a load command."""
    return _has_label(spec, BACKUP_LOAD)


def may_load_differently(spec: ServiceSpec) -> bool:
    """Return whether a load command reads its arguments, or is that of several volumes."""
    commands = [*filter(None, map(BACKUP_LOAD.read, list_backup_labels(spec)))]
    return len({*commands}) < len(commands) or any(map(_SHELL_ARGUMENT.search, commands))


def may_skip_image_volumes(spec: ServiceSpec) -> bool:
    """Return whether a service has a dump, or a volume with its own backup labels."""
    return _has_label(spec, BACKUP_DUMP) or any(
        map(get_mount_backup_labels, get_container(spec).Mounts)
    )


def backed_up_services(*conditions: Callable[[ServiceSpec], bool]) -> Predicate:
    """Return a predicate for the services that can have backups, and meet all conditions."""

    def list_names(stored: StoredObjects) -> Iterator[str]:
        has_repository = BACKUP_REPOSITORY.is_set(stored.swarm.Labels)
        for spec in stored.services:
            has_backups = list_backup_labels(spec) or (has_repository and has_volume(spec))
            if has_backups and all(condition(spec) for condition in conditions):
                yield spec.Name

    return list_names


def _has_label(spec: ServiceSpec, label: Label[str] | Label[bool]) -> bool:
    return any(label.read(labels) for labels in list_backup_labels(spec))


def _list_volumes(spec: ServiceSpec) -> list[Mount]:
    mounts = filter(_is_local_data, get_container(spec).Mounts)
    return [mount for mount in mounts if mount.Type.lower() == "volume"]


def _is_local_data(mount: Mount) -> bool:
    driver = mount.VolumeOptions and mount.VolumeOptions.DriverConfig
    storage = driver and classify_storage(driver.Name or "", driver.Options or {})
    return not (
        mount.ReadOnly
        or storage is VolumeStorage.SHARED
        or get_volume_use(mount) in (VolumeUse.CACHE, VolumeUse.REMOTE)
    )


def _has_homes(spec: ServiceSpec) -> bool:
    by_default = NAMESPACE_LABEL in spec.Labels or declares_database(spec.Labels)
    is_stateful = STATEFUL.find(spec.Labels)
    return spec.Mode.Replicated is not None and (by_default if is_stateful is None else is_stateful)


def _count_replicas(spec: ServiceSpec) -> int:
    """Return 2 for a service that scales itself, and 1 for other modes than `replicated`."""
    if is_scaled_automatically(spec):
        return 2
    replicas = spec.Mode.Replicated and spec.Mode.Replicated.Replicas
    return replicas if isinstance(replicas, int) else 1


def _to_writer(spec: ServiceSpec) -> Writer:
    """Return a service's first task, with the guards that the level 0.5.0 gives it."""
    container, labels = get_container(spec), select_writer_labels(spec.Labels)
    mounts = [
        replace(mount, Source=_SERVICE_NAME.sub(spec.Name, mount.Source or ""))
        for mount in container.Mounts
    ]
    local = build_accesses(
        container.Image, iter_writable_mounts(filter(_is_local_data, mounts)), labels
    )
    has_own_volumes = any(_PER_REPLICA in access.source for access in local)

    def is_single(access: WriteAccess) -> bool:
        is_alone = _count_replicas(spec) == 1 or _PER_REPLICA in access.source
        return not access.is_shared and (is_alone or (access.is_database and not has_own_volumes))

    if _has_homes(spec):
        labels[SINGLE_LABEL] = ",".join(access.source for access in local if is_single(access))
    return Writer(
        id=spec.Name,
        name=spec.Name,
        stack=get_stack(spec),
        service=spec.Name,
        image=get_writer_image(container.Image, labels),
        command=(*container.Command, *container.Args),
        accesses=build_accesses(container.Image, iter_writable_mounts(mounts), labels),
        is_declared_server=get_server_mark(labels),
    )


def _has_replicas_on_one_database(spec: ServiceSpec, writer: Writer) -> bool:
    return _count_replicas(spec) > 1 and any(
        access.is_single and _PER_REPLICA not in access.source for access in writer.accesses
    )


def _may_share_node(first: ServiceSpec, second: ServiceSpec) -> bool:
    own, other = _map_required_values(first), _map_required_values(second)
    return all(other.get(key, value) == value for key, value in own.items())


def _map_required_values(spec: ServiceSpec) -> dict[str, str]:
    """Return the constraints `KEY==VALUE`, except those with a subnet, which others can overlap."""
    placement = spec.TaskTemplate.Placement
    matches = map(_SINGLE_VALUED.fullmatch, placement.Constraints if placement else ())
    return {match[1].lower(): match[2].lower() for match in matches if match}

"""The mounts in which a service keeps node-local data: volumes and bind mounts."""

from __future__ import annotations

import posixpath
from enum import Enum

from msgspec import UNSET, Struct
from msgspec.structs import replace

from manager.state.objects.task import Task
from manager.state.queries.mounts import SourceExpander, list_mounts
from skep.api.anonymous_volumes import build_anonymous_volume_name
from skep.api.labels.table.services import SHARED_FOLDERS
from skep.api.labels.volume_use import get_volume_use
from skep.api.mount_targets import clean_target, is_system_path
from skep.api.types.containers import Mount
from skep.api.types.data.claims import (
    CLAIMED_VOLUMES_LABEL,
    GENERATION_LABEL,
    GENERATION_VARIABLE,
    HAS_DATA_LABEL,
    HAS_DATA_VARIABLE,
    KEEPS_ANONYMOUS_LABEL,
    VolumeUse,
)
from skep.api.types.data.node_volumes import VolumeStorage, classify_storage
from skep.api.types.services import ServiceSpec
from skep.api.types.tasks import TaskSpec


class DataKind(Enum):
    """The kinds of data that can be pinned to a node: named or anonymous volumes, bind mounts."""

    VOLUME = "volume"
    ANONYMOUS = "unnamed"
    BIND = "folder"


class DataMount(Struct, frozen=True, kw_only=True):
    """A mount of node-local data.

    source:       the volume name or host path, with template placeholders expanded.
    is_per_slot:  each replica has its own volume or host directory.
    is_shared:    the mount is labeled as safe for concurrent writers.
    """

    kind: DataKind
    source: str
    target: str
    is_written: bool
    is_per_slot: bool = False
    is_shared: bool = False

    def overlaps(self, source: str) -> bool:
        """Return whether `source` is the same or, for a bind mount, a parent or child path."""
        if self.kind is not DataKind.BIND:
            return source == self.source
        shorter, longer = sorted((f"{source}/", f"{self.source}/"), key=len)
        return longer.startswith(shorter)


def list_data_mounts(spec: ServiceSpec, slot: int) -> list[DataMount]:
    """Return the data that a slot mounts; for slot 0, only the data that all slots share."""
    mounts = (to_data_mount(spec, slot, mount) for mount in list_mounts(spec.TaskTemplate))
    return [mount for mount in mounts if mount is not None and (slot or not mount.is_per_slot)]


def to_data_mount(spec: ServiceSpec, slot: int, mount: Mount) -> DataMount | None:
    """Convert a mount to a `DataMount`; None if it needs no claim, as for a cache or NFS."""
    kind, use = _classify(mount), get_volume_use(mount)
    if kind is None or use in (VolumeUse.CACHE, VolumeUse.REMOTE):
        return None
    if kind is DataKind.ANONYMOUS:
        source, is_per_slot = build_anonymous_volume_name(spec.Name, slot, mount.Target), True
    else:
        # Expand without the service id: a dry run must get the same name before the service exists.
        expander, template = SourceExpander(spec.Name, spec.Labels), mount.Source or ""
        source, is_per_slot = expander.expand(template, slot), expander.is_per_slot(template)
    if kind is DataKind.BIND:
        source = clean_target(source) if posixpath.isabs(source) else ""
    # Skip a source that contains a comma, since task labels list sources separated by commas.
    if not source or "," in source or (kind is DataKind.BIND and is_system_path(source)):
        return None
    target, shared_targets = clean_target(mount.Target), SHARED_FOLDERS.find(spec.Labels) or ()
    return DataMount(
        kind=kind,
        source=source,
        target=target,
        is_written=mount.ReadOnly is not True,
        is_per_slot=is_per_slot,
        is_shared=use is VolumeUse.SHARED or (kind is DataKind.BIND and target in shared_targets),
    )


def rewrite_claimed_mounts(task: Task) -> TaskSpec:
    """Return a task's spec with its mounts rewritten for the node, in a form that 0.3.0 supports.

    Anonymous volumes get per-slot names, and a claimed bind source is not recreated if missing.
    A member of a replication group is also told the generation of its volumes.
    """
    container, labels = task.spec.ContainerSpec, task.service_labels
    if container is None or not container.Mounts or CLAIMED_VOLUMES_LABEL not in labels:
        return task.spec
    spec = ServiceSpec(Name=task.service_name, Labels=labels)
    claimed = labels[CLAIMED_VOLUMES_LABEL].split(",")

    def rewrite(mount: Mount) -> Mount:
        data = to_data_mount(spec, task.slot, mount)
        if data is not None and data.kind is DataKind.ANONYMOUS and KEEPS_ANONYMOUS_LABEL in labels:
            return replace(mount, Source=data.source)
        if data is not None and data.source in claimed and mount.BindOptions:
            return replace(mount, BindOptions=replace(mount.BindOptions, CreateMountpoint=UNSET))
        return mount

    if generation := labels.get(GENERATION_LABEL):
        container = replace(container, Env=[*container.Env, f"{GENERATION_VARIABLE}={generation}"])
    if HAS_DATA_LABEL in labels:
        container = replace(container, Env=[*container.Env, f"{HAS_DATA_VARIABLE}=1"])
    mounts = [*map(rewrite, container.Mounts)]
    return replace(task.spec, ContainerSpec=replace(container, Mounts=mounts))


def _classify(mount: Mount) -> DataKind | None:
    mount_type = mount.Type.lower() or "bind"
    if mount_type != "volume":
        return DataKind.BIND if mount_type == "bind" else None
    driver = mount.VolumeOptions and mount.VolumeOptions.DriverConfig
    if driver and classify_storage(driver.Name or "", driver.Options or {}) is VolumeStorage.SHARED:
        return None
    if mount.Source:
        return DataKind.VOLUME
    return None if mount.ReadOnly is True else DataKind.ANONYMOUS

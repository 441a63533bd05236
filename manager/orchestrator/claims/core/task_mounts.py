"""Prepare the mounts of an assigned task for its node."""

from __future__ import annotations

from msgspec import UNSET
from msgspec.structs import replace

from manager.orchestrator.claims.core.mounts import DataKind, to_data_mount
from manager.state.objects.task import Task
from skep.api.types.claims import CLAIMED_VOLUMES_LABEL, KEEPS_UNNAMED_LABEL
from skep.api.types.containers import Mount
from skep.api.types.services import ServiceSpec
from skep.api.types.tasks import TaskSpec


def with_kept_mounts(task: Task) -> TaskSpec:
    """Return a task's spec as its node gets it. Nodes of release 0.3.0 follow it too.

    Unnamed volumes have the names of their slot, and a folder that had data is not created again.
    """
    container, labels = task.spec.ContainerSpec, task.service_labels
    if container is None or not container.Mounts or CLAIMED_VOLUMES_LABEL not in labels:
        return task.spec
    spec = ServiceSpec(Name=task.service_name, Labels=labels)
    claimed = labels[CLAIMED_VOLUMES_LABEL].split(",")

    def keep(mount: Mount) -> Mount:
        data = to_data_mount(spec, task.slot, mount)
        if data is not None and data.kind is DataKind.UNNAMED and KEEPS_UNNAMED_LABEL in labels:
            return replace(mount, Source=data.source)
        if data is not None and data.source in claimed and mount.BindOptions:
            return replace(mount, BindOptions=replace(mount.BindOptions, CreateMountpoint=UNSET))
        return mount

    mounts = [*map(keep, container.Mounts)]
    return replace(task.spec, ContainerSpec=replace(container, Mounts=mounts))

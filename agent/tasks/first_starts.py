"""Recognize a container's first start on new data; see skep/api/first_starts.py."""

from __future__ import annotations

from msgspec.structs import replace

from agent.executor.core.task_to_container import TaskContainer
from skep.api.anonymous_volumes import is_anonymous_volume_name
from skep.api.first_starts import (
    FIRST_START_LABEL,
    NEW_DATABASE,
    WAIT_LIMIT_LABEL,
    initializes_database,
)
from skep.api.types.cluster.assignments import AssignedTask
from skep.api.types.data.claims import CLAIMED_VOLUMES_LABEL


def mark_first_start(task: AssignedTask, container: TaskContainer) -> TaskContainer:
    """Label a container with new data. Only the node knows the volumes that the image declares."""
    request = container.request
    claimed = task.ServiceLabels.get(CLAIMED_VOLUMES_LABEL, "").split(",")
    mounts = (request.HostConfig and request.HostConfig.Mounts) or []
    has_new_data = FIRST_START_LABEL in task.ServiceLabels or any(
        is_anonymous_volume_name(task.ServiceName, task.Slot, mount.Source)
        for mount in mounts
        if mount.Source and mount.Source not in claimed
    )
    if not has_new_data or (spec := task.Spec.ContainerSpec) is None:
        return container
    command = [*spec.Command, *spec.Args]
    is_database = any(
        initializes_database(spec.Image, command, mount.Target, task.ServiceLabels)
        for mount in mounts
    )
    labels = {**(request.Labels or {}), FIRST_START_LABEL: NEW_DATABASE if is_database else ""}
    labels[WAIT_LIMIT_LABEL] = task.ServiceLabels.get(WAIT_LIMIT_LABEL, "0s")
    return replace(container, request=replace(request, Labels=labels))

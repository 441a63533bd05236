"""Decide when to mount, unmount and report a publication (a CSI volume published to this node).

    absent ── record on disk, stage, publish ──► mounted ── unpublish, unstage, forget ──► absent

A record on disk means that the volume may be mounted. Both steps are idempotent, and are repeated
after a restart.
"""

from __future__ import annotations

from collections.abc import Callable
from enum import Enum, auto
from typing import Final

from msgspec import Struct

from skep.api.types.cluster_volumes import AssignedVolume, PublishState, VolumeReport

NO_TASK: Final = ""  # the task id of a standalone container, e.g. with --volumes-from
STILL_MOUNTED: Final = "a running container on the node still mounts the volume"


class VolumeStep(Enum):
    """A sequence of calls to the plugin."""

    MOUNT = auto()
    UNMOUNT = auto()


class VolumeMountState(Struct, frozen=True, kw_only=True):
    """The local mount state of a publication.

    ready_task_ids: the tasks for which the plugin has confirmed the mount. Each new task needs its
                    own confirmation, because a plugin may lose its mounts when it restarts.
    """

    may_be_mounted: bool = False
    ready_task_ids: frozenset[str] = frozenset()
    error: str = ""


def choose_step(volume: AssignedVolume | None, state: VolumeMountState) -> VolumeStep | None:
    """Return the next step. `volume` is None if the managers no longer list the publication."""
    if volume is not None and volume.State is PublishState.PUBLISHED:
        return None if state.ready_task_ids.issuperset(volume.TaskIDs) else VolumeStep.MOUNT
    return VolumeStep.UNMOUNT if state.may_be_mounted else None


def may_start(volume: AssignedVolume, state: VolumeMountState, task_id: str) -> bool:
    """Return whether a task's container may start using a volume."""
    return task_id in volume.TaskIDs and task_id in state.ready_task_ids


def build_report(
    volume: AssignedVolume, state: VolumeMountState, may_run: Callable[[str], bool]
) -> VolumeReport | None:
    """Return a report if the managers' view of the publication is stale; otherwise None.

    may_run: whether a task's container is running or starting, regardless of the managers' view.
    """
    released_ids = [task_id for task_id in volume.EndedTaskIDs if not may_run(task_id)]
    error = state.error
    # Do not report that tasks have released a single-writer volume while a standalone container
    # uses it: the next writer would start at once, without waiting for an unmount.
    if released_ids and volume.AccessMode.Sharing == "onewriter" and may_run(NO_TASK):
        released_ids, error = [], STILL_MOUNTED
    report = VolumeReport(
        ID=volume.ID,
        VolumeID=volume.VolumeID,
        ReleasedTaskIDs=released_ids,
        IsUnmounted=volume.State is PublishState.PENDING_NODE_UNPUBLISH
        and not state.may_be_mounted,
        Err=error,
    )
    has_changes = report.ReleasedTaskIDs or report.IsUnmounted or report.Err != volume.NodeErr
    return report if has_changes else None

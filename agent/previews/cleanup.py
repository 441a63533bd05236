"""The step that deletes a preview's data on this node."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Protocol

from agent.tasks.worker import TaskWorker
from engine.volumes.record import VolumeRecord
from skep.api.errors import Unavailable
from skep.api.previews import read_preview_id
from skep.api.types.data.volume_steps import DeletePreviewData


class NodeData(Protocol):
    """The data that tasks leave on a node."""

    async def remove_containers(self, stack: str, preview_id: str) -> None:
        """Remove the containers of a preview's tasks, and their kept logs."""

    def list_volumes(self) -> Sequence[VolumeRecord]:
        """Return the local volumes."""

    def is_mounted(self, name: str) -> bool:
        """Return whether a container, running or not, has a volume."""

    async def delete_volume(self, volume: VolumeRecord) -> None:
        """Delete a volume. Errors: Conflict if it is mounted, or was replaced."""

    async def spare_volume(self, volume: VolumeRecord) -> None:
        """Take the preview's id off a volume."""

    async def release_builds(self, repositories: Sequence[str], unused: Sequence[str]) -> None:
        """Delete the build contexts, the tags in `unused`, and soon the unneeded images."""


async def delete_preview_data(
    data: NodeData, worker: TaskWorker, step: DeletePreviewData
) -> list[str]:
    """Delete a preview's data; return the volumes on which the leader has yet to decide.

    Errors:  Unavailable while a task could create more; those of the engine.
    """
    if worker.may_have_task(lambda task: read_preview_id(task.ServiceLabels) == step.PreviewID):
        raise Unavailable("it has not removed the preview's tasks yet")
    await data.remove_containers(step.Stack, step.PreviewID)
    undecided: set[str] = set()
    for volume in data.list_volumes():
        if (volume.stack, read_preview_id(volume.labels)) != (step.Stack, step.PreviewID):
            continue
        # A kept copy stays if its volume does, or if it is in use itself.
        names = {volume.name, volume.copy_of} - {""}
        if not names <= step.Deletes.keys():
            undecided |= names
        elif all(step.Deletes[name] and not data.is_mounted(name) for name in names):
            await data.delete_volume(volume)
        else:
            await data.spare_volume(volume)
    await data.release_builds(step.Repositories, step.UnusedRepositories)
    return sorted(undecided)

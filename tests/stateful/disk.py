"""The volumes of a simulated node."""

from __future__ import annotations

from agent.executor.core.task_to_container import TemplateNodeInfo, expand_container_spec
from agent.tasks.claimed_volumes import ClaimedVolumeMissing
from skep.api.anonymous_volumes import build_image_mounts, is_anonymous_volume_name
from skep.api.types.cluster.assignments import AssignedTask
from skep.api.types.data.claims import CLAIMED_VOLUMES_LABEL, KEEPS_ANONYMOUS_LABEL

IMAGE_WITH_VOLUME = "postgres"
"""Images with this name declare the volume /var/lib/data."""


class Disk:
    """volumes: the names of the volumes, and the paths of the folders, that the node has."""

    def __init__(self) -> None:
        self.volumes: set[str] = set()

    def mount(self, task: AssignedTask) -> tuple[dict[str, bool], list[str]]:
        """Create a task's volumes; return whether it writes to each, and its unnamed ones."""
        labels, container = task.ServiceLabels, task.Spec.ContainerSpec
        if container is None:
            return {}, []
        mounts = container.Mounts
        if mounts:
            node = TemplateNodeInfo(task.NodeID, task.NodeID, "linux", "amd64")
            mounts = expand_container_spec(task, node).Mounts
        if KEEPS_ANONYMOUS_LABEL in labels and container.Image.startswith(IMAGE_WITH_VOLUME):
            paths = ["/var/lib/data"]
            mounts = [*mounts, *build_image_mounts(task.ServiceName, task.Slot, paths, mounts)]
        volumes = {m.Source: not m.ReadOnly for m in mounts if m.Source and m.Type != "cluster"}
        for name in labels.get(CLAIMED_VOLUMES_LABEL, "").split(","):
            if name in volumes and name not in self.volumes:
                raise ClaimedVolumeMissing(name, name)
        self.volumes |= volumes.keys()
        return volumes, [
            v for v in volumes if is_anonymous_volume_name(task.ServiceName, task.Slot, v)
        ]

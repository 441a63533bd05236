"""Label what a preview's task creates, and keep the task from data that was there before."""

from __future__ import annotations

from msgspec.structs import replace

from agent.executor.core.task_to_container import TaskContainer
from agent.executor.interface import Executor
from skep.api.errors import Conflict
from skep.api.previews import PREVIEW_LABEL, is_own_mount, read_preview_id
from skep.api.types.cluster.assignments import AssignedTask
from skep.api.types.containers import Mount, VolumeOptions


def with_preview_labels(
    executor: Executor, task: AssignedTask, container: TaskContainer
) -> TaskContainer:
    """Put a preview's id on a container, and on its own volumes if the engine creates them.

    Errors:  Conflict if such a volume exists without that id.
    """
    request, preview_id = container.request, read_preview_id(task.ServiceLabels)
    if not preview_id:
        return container
    label = {PREVIEW_LABEL: preview_id}

    def mark(mount: Mount) -> Mount:
        if not is_own_mount(mount, container.stack, task.ServiceName):
            return mount
        existing = executor.find_volume_labels(mount.Source or "")
        if existing is not None and read_preview_id(existing) != preview_id:
            raise Conflict(
                f"the volume {mount.Source} exists on this node, and this preview did not create "
                "it: remove it, or mark it as external to share its data"
            )
        options = mount.VolumeOptions or VolumeOptions()
        return replace(mount, VolumeOptions=replace(options, Labels=(options.Labels or {}) | label))

    if (host_config := request.HostConfig) and host_config.Mounts:
        host_config = replace(host_config, Mounts=[*map(mark, host_config.Mounts)])
    request = replace(request, HostConfig=host_config, Labels=(request.Labels or {}) | label)
    return replace(container, request=request)

"""Guard the volumes of stateful tasks: a missing volume is an error, never created again."""

from __future__ import annotations

from agent.core.task_to_container import TaskContainer
from agent.ports.executor import Executor
from api.errors import NotFound
from api.types.assignments import AssignedTask
from api.types.claims import CLAIM_LABEL, CLAIMED_VOLUMES_LABEL, list_claimable_volumes


class ClaimedVolumeMissing(NotFound):
    """The volume that holds a slot's data is not on this node."""

    def __init__(self, volume: str, claim: str) -> None:
        super().__init__(
            f"the volume {volume} is missing on this node: restore it, or use "
            f"`skep claim release {claim}` to start with an empty volume"
        )


async def check_claimed_volumes(
    executor: Executor, task: AssignedTask, container: TaskContainer
) -> None:
    """Check that the volumes that the task's slot has used exist. Errors: ClaimedVolumeMissing."""
    for volume in _list_volumes(task, container):
        is_claimed = volume in task.ServiceLabels[CLAIMED_VOLUMES_LABEL].split(",")
        if is_claimed and not await executor.has_volume(volume):
            raise ClaimedVolumeMissing(volume, _get_claim_name(task))


async def label_claimed_volumes(
    executor: Executor, task: AssignedTask, container: TaskContainer
) -> None:
    """Label the volumes of a stateful task's container, so that a prune keeps them."""
    for volume in _list_volumes(task, container):
        await executor.label_volume(volume, {CLAIM_LABEL: _get_claim_name(task)})


def _list_volumes(task: AssignedTask, container: TaskContainer) -> list[str]:
    host_config = container.request.HostConfig
    if CLAIMED_VOLUMES_LABEL not in task.ServiceLabels or not host_config:
        return []
    return list_claimable_volumes(host_config.Mounts or ())


def _get_claim_name(task: AssignedTask) -> str:
    return f"{task.ServiceName}.{task.Slot}"

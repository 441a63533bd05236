"""Protect claimed volumes: a missing volume is an error, and is never recreated empty.

A claim is the managers' record that a service's slot (replica) has its data on this node.
"""

from __future__ import annotations

from msgspec.structs import replace

from agent.executor.core.task_to_container import TaskContainer
from agent.executor.interface import Executor
from skep.api.anonymous_volumes import build_image_mounts
from skep.api.errors import NotFound
from skep.api.labels.backups import select_backup_labels
from skep.api.labels.replication import has_role_probe
from skep.api.labels.table.services import VOLUME_CLAIM
from skep.api.types.cluster.assignments import AssignedTask
from skep.api.types.cluster.runs import ONE_OFF_LABEL, TRIAL_LABEL
from skep.api.types.containers import Mount
from skep.api.types.data.claims import (
    CLAIMED_VOLUMES_LABEL,
    CLAIMS_LABEL,
    KEEPS_ANONYMOUS_LABEL,
    PROVISIONAL,
    SINGLE_LABEL,
    list_claimable_volumes,
    parse_claim_names,
)
from skep.api.types.tasks import TaskState


class ClaimedVolumeMissing(NotFound):
    """The volume or directory that holds a slot's data is not on this node."""

    def __init__(self, source: str, claim: str, *, may_have_backup: bool = False) -> None:
        kind = "folder" if source.startswith("/") else "volume"
        how = f" with `skep volume restore {source}`" * (may_have_backup and kind == "volume")
        group = "volume" if may_have_backup else "claim"
        super().__init__(
            f"the {kind} {source} is missing on this node: restore it{how}, or use "
            f"`skep {group} release {claim}` to start with an empty {kind}"
        )


class MemberVolumeMissing(NotFound):
    """A volume of a replication group's member is not on this node."""

    def __init__(self, source: str, member: str) -> None:
        super().__init__(
            f"the volume {source} is missing on this node: let the member clone again with "
            f"`skep node recover --member {member}`"
        )


def with_image_volumes(
    executor: Executor, task: AssignedTask, container: TaskContainer
) -> TaskContainer:
    """Mount the image's volumes under per-slot names, if the slot keeps them across tasks."""
    request, host_config = container.request, container.request.HostConfig
    if KEEPS_ANONYMOUS_LABEL not in task.ServiceLabels or not host_config:
        return container
    if not (added := _list_image_mounts(executor, task, container)):
        return container
    host_config = replace(host_config, Mounts=[*(host_config.Mounts or []), *added])
    # The managers learn of these volumes only from the slot's first container.
    is_replica = ONE_OFF_LABEL not in task.ServiceLabels
    labels = request.Labels or {}
    sources = filter(None, (labels.get(SINGLE_LABEL), *(mount.Source for mount in added)))
    labels = labels | {SINGLE_LABEL: ",".join(map(str, sources))} if is_replica else labels
    return replace(container, request=replace(request, HostConfig=host_config, Labels=labels))


def with_staged_image_volumes(
    executor: Executor, task: AssignedTask, container: TaskContainer
) -> TaskContainer:
    """Mount the staging volumes in which a trial has restored volumes that the image declares."""
    request, host_config = container.request, container.request.HostConfig
    if not (label := task.ServiceLabels.get(TRIAL_LABEL)) or not host_config:
        return container
    staged = dict(pair.partition("=")[::2] for pair in label.split(","))
    added = [
        replace(mount, Source=staged[mount.Source])
        for mount in _list_image_mounts(executor, task, container)
        if mount.Source and mount.Source in staged
    ]
    host_config = replace(host_config, Mounts=[*(host_config.Mounts or []), *added])
    return replace(container, request=replace(request, HostConfig=host_config))


def _list_image_mounts(
    executor: Executor, task: AssignedTask, container: TaskContainer
) -> list[Mount]:
    request = container.request
    paths = executor.list_image_volumes(request.Image, container.owner, container.confinement)
    mounts = request.HostConfig.Mounts if request.HostConfig else None
    return build_image_mounts(task.ServiceName, task.Slot, paths, mounts or [])


async def check_claimed_volumes(
    executor: Executor, task: AssignedTask, container: TaskContainer
) -> None:
    """Check that the slot's claimed volumes and paths still exist. Errors: ClaimedVolumeMissing."""
    claimed = task.ServiceLabels.get(CLAIMED_VOLUMES_LABEL, "").split(",")
    for source, claim in _find_claim_names(task, container).items():
        exists = executor.has_path if source.startswith("/") else executor.has_volume
        if source in claimed and not await exists(source):
            if has_role_probe(task.ServiceLabels) and not source.startswith("/"):
                raise MemberVolumeMissing(source, f"{task.ServiceName}.{task.Slot}")
            # A stateful service without backups keeps the message of 0.3.0, for scripts.
            is_new = CLAIMS_LABEL in task.ServiceLabels or select_backup_labels(task.ServiceLabels)
            raise ClaimedVolumeMissing(source, claim, may_have_backup=bool(is_new))
        if source not in claimed and not source.startswith("/"):  # as after a release
            await executor.recreate_volume_directory(source)


def needs_fresh_assignment(task: AssignedTask, state: TaskState, *, is_admitted: bool) -> bool:
    """Return whether a task from before a restart may start only once the managers confirm it.

    While this node was away, they may have restored the task's data on another node. A machine
    that they have not admitted since its boot may be a clone.
    """
    is_doubtful = CLAIMED_VOLUMES_LABEL in task.ServiceLabels or not is_admitted
    return is_doubtful and state < TaskState.RUNNING


async def label_claimed_volumes(
    executor: Executor, task: AssignedTask, container: TaskContainer
) -> None:
    """Label the claimed volumes of a task's container, so that a prune keeps them."""
    for source, claim in _find_claim_names(task, container).items():
        if not source.startswith("/"):
            await executor.label_volume(source, {VOLUME_CLAIM.name: claim})


def select_required(task: AssignedTask, unnamed: list[str]) -> list[str]:
    """Return the unnamed volumes that must stay even if the task never runs."""
    if task.ServiceLabels.get(KEEPS_ANONYMOUS_LABEL) != PROVISIONAL:
        return unnamed
    claimed = task.ServiceLabels.get(CLAIMED_VOLUMES_LABEL, "").split(",")
    return [name for name in unnamed if name in claimed]


def _find_claim_names(task: AssignedTask, container: TaskContainer) -> dict[str, str]:
    """Map each of the container's claimed mount sources to its claim name."""
    labels, host_config = task.ServiceLabels, container.request.HostConfig
    mounts = (host_config and host_config.Mounts) or []
    sources = [mount.Source for mount in mounts if mount.Source]
    if CLAIMS_LABEL in labels:
        names = parse_claim_names(labels[CLAIMS_LABEL])
    else:
        volumes = list_claimable_volumes(mounts) if CLAIMED_VOLUMES_LABEL in labels else []
        names = dict.fromkeys(volumes, f"{task.ServiceName}.{task.Slot}")
    return {source: names[source] for source in sources if source in names}

"""The one-off tasks of an upgrade, apart from its loads.

The *trial* is the new server on the rehearsal's data, as in a trial restore. The *private server*
is the old server without a port, in which the last dump runs. In a group, a *probe* on each member
first reads its timeline, since a failover may have preceded the stop.
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from enum import StrEnum
from typing import Final

from msgspec.structs import replace

from manager.data.major_upgrades.core.switch import get_load, get_upgrade
from manager.data.operations.core.staged_tasks import READABLE_LOG
from manager.data.trials.core.task import build_trial_task
from manager.orchestrator.claims.core.consumers import State
from manager.orchestrator.claims.core.member_data import list_member_data
from manager.runs.core.one_off import build_one_off
from manager.runs.core.placement import TaskLocation
from manager.state.objects.meta import derive_id
from manager.state.objects.task import OneOff, Task
from manager.state.objects.trial import TrialReplica
from manager.state.objects.volume_operation import VolumeOperation
from manager.state.queries.databases import find_service_database
from skep.api.errors import Conflict
from skep.api.recipes.declared import IMAGE_OPTIONS_LABEL, DeclaredDatabase
from skep.api.types.cluster.runs import OneOffRequest
from skep.api.types.cluster_networks import NetworkAttachmentConfig
from skep.api.types.data.claims import SINGLE_LABEL
from skep.api.types.tasks import TaskState

_TIMELINE: Final = re.compile(r"timeline ([0-9]+) (primary|standby)")


class Role(StrEnum):
    """The work of a task."""

    TRIAL = "trial"
    SERVER = "server"
    PROBE = "probe"


def get_old_database(state: State, operation: VolumeOperation) -> DeclaredDatabase:
    """Return the database as it is before the switch."""
    database = find_service_database(state, get_upgrade(operation).old.spec)
    assert database is not None
    return database


def get_task_id(operation: VolumeOperation, role: Role, slot: int = 0) -> str:
    """Return a task's id, which a new leader derives again. Only probes differ by their slots."""
    return derive_id(f"{operation.id}/{role}/{slot}")


def build_trial(state: State, operation: VolumeOperation, now_ns: int) -> Task:
    """Return the task that starts the new server on the staged data, with its health check."""
    load = get_load(operation)
    task_id = get_task_id(operation, Role.TRIAL)
    replica = TrialReplica(
        service_id=load.service_id,
        slot=load.slot,
        starts=True,
        is_self_contained=True,
        task_id=task_id,
    )
    return build_trial_task(state, operation, replica, now_ns)


def build_private_server(state: State, operation: VolumeOperation, now_ns: int) -> Task:
    """Return the task that serves the old data to the dump alone."""
    script = get_old_database(state, operation).build_private_server()
    location = TaskLocation(get_load(operation).slot, operation.target_node_id)
    return _build_task(operation, Role.SERVER, script, location, now_ns)


def build_probes(state: State, operation: VolumeOperation, now_ns: int) -> list[Task]:
    """Return a task for each member of a group; none for a single server."""
    database = get_old_database(state, operation)
    script = database.build_script(database.recipe.timeline)
    members = list_member_data(state, get_upgrade(operation).old) if operation.group else []
    return [
        _build_task(operation, Role.PROBE, script, TaskLocation(m.slot, m.node_id), now_ns)
        for m in members
    ]


def _build_task(
    operation: VolumeOperation, role: Role, script: str, location: TaskLocation, now_ns: int
) -> Task:
    service = get_upgrade(operation).old
    container = service.spec.TaskTemplate.ContainerSpec
    assert container is not None
    request = OneOffRequest(Entrypoint=["/bin/sh", "-c", script, role], Cmd=container.Args)
    task_id = get_task_id(operation, role, location.slot if role is Role.PROBE else 0)
    task = build_one_off(service, request, location, task_id, now_ns)
    # If the upgrade fails, the node starts the service's next task only after this one has ended.
    labels = {SINGLE_LABEL: ",".join(operation.volumes)}
    labels |= {} if container.Args else {IMAGE_OPTIONS_LABEL: "true"}
    return replace(
        task,
        spec=replace(
            task.spec, Networks=[NetworkAttachmentConfig(Target="none")], LogDriver=READABLE_LOG
        ),
        service_labels=task.service_labels | labels,
        desired_state=TaskState.COMPLETE,
        log_driver=READABLE_LOG,
        one_off=OneOff(operation_id=operation.id),
    )


def check_timelines(outputs: Mapping[int, Sequence[str]], source_slot: int) -> None:
    """Check by the probes' output that a member has all commits of its group. Errors: Conflict.

    Each promotion begins a timeline, so the primary of the newest one has them.
    """
    found = {}
    for slot, lines in outputs.items():
        if (match := next(filter(None, map(_TIMELINE.fullmatch, lines)), None)) is None:
            raise Conflict(f"the timeline of member {slot} is unknown: deploy again")
        found[slot] = int(match[1]), match[2]
    if found[source_slot] != (max(number for number, _ in found.values()), "primary"):
        raise Conflict("the group has changed its primary while it stopped: deploy again")

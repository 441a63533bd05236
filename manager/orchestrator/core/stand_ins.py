"""Start *stand-ins* for the stateless tasks of a silent node, long before the node is down.

                                        ┌─ the node is down ──► stop the task; the stand-in stays
    node silent ──► start a stand-in ───┤
                                        └─ the node returns ──► remove the stand-in (duplicates.py)

The task keeps its desired state meanwhile, so a wrong suspicion stops nothing. It may still run
behind a partition, so only services whose tasks can safely run twice get stand-ins.
"""

from __future__ import annotations

from manager.orchestrator.core.defaults import restart_policy
from manager.orchestrator.core.draft import ServiceDraft
from manager.orchestrator.core.failover import may_have_stand_in
from manager.orchestrator.core.overlap import has_several_replicas, receives_traffic
from manager.orchestrator.core.restart import has_failover_failed, reschedule, split_slot
from manager.state.objects.service import Service
from manager.state.objects.task import Task
from manager.state.queries.mounts import may_mount_data
from manager.state.queries.node_status import is_silent
from skep.api.databases import is_database_server
from skep.api.labels.table.services import DRAIN_ORDER
from skep.api.types.container_spec import ContainerSpec
from skep.api.types.services import ServiceSpec, UpdateOrder
from skep.api.types.tasks import RestartCondition, TaskState


def start_stand_ins(draft: ServiceDraft) -> None:
    """Create a stand-in in each slot that has tasks only on silent nodes."""
    if not draft.view.allows_stand_ins or not draft.has_task_on(is_silent):
        return
    for slot in draft.slots().values():
        if not any(is_silent(draft.nodes.get(task.node_id)) for task in slot):
            continue
        for tasks in split_slot(draft, slot):
            runnable = [task for task in tasks if draft.is_runnable(task)]
            if not runnable or not all(may_have_stand_in(draft, task) for task in runnable):
                continue
            old = runnable[-1]
            if draft.has_suitable_node and not has_failover_failed(draft, old, tasks[-1]):
                reschedule(draft, old, TaskState.READY, old.id, _choose_version(draft, old))


def _choose_version(draft: ServiceDraft, task: Task) -> Service:
    """Return a task's own version. The current spec may equal it, and yet wait for dependencies."""
    version = draft.get_running_version(task)
    return draft.get_restart_version(task) if draft.is_held(version.spec_version) else version


def allows_stand_ins(spec: ServiceSpec) -> bool:
    """Return whether a service's spec lets two tasks of a slot run during a short partition."""
    template, container = spec.TaskTemplate, spec.TaskTemplate.ContainerSpec
    if spec.Mode.Replicated is None or container is None or may_mount_data(template):
        return False
    if restart_policy(template).condition is RestartCondition.NONE:
        return False  # it is a job in all but name
    if (drain_order := DRAIN_ORDER.find(spec.Labels)) is not None:
        return drain_order is UpdateOrder.START_FIRST
    order = spec.UpdateConfig.Order if spec.UpdateConfig else ""
    if order == UpdateOrder.START_FIRST:
        return True
    is_singleton = not has_several_replicas(spec) and (order or not receives_traffic(spec))
    return not (is_singleton or _knows_its_slot(container) or _is_database(spec, container))


def _knows_its_slot(container: ContainerSpec) -> bool:
    """Return whether a task may derive an identity, such as a shard, from its slot."""
    return any(".Task.Slot" in text for text in (container.Hostname, *(container.Env or ())))


def _is_database(spec: ServiceSpec, container: ContainerSpec) -> bool:
    command = [*(container.Command or ()), *(container.Args or ())]
    return is_database_server(container.Image, command, spec.Labels)

"""Predict where a deploy's tasks will run by simulating the scheduler on the resulting state."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from functools import partial
from itertools import chain, count, islice
from typing import Final

from msgspec import Struct
from msgspec.structs import replace

from manager.inventory.core.locations import list_data_nodes
from manager.orchestrator.claims.core.placement import explain_pending, pin_to_claim
from manager.orchestrator.core.defaults import update_policy
from manager.orchestrator.core.draft import slot_order
from manager.orchestrator.core.new_task import new_task
from manager.orchestrator.core.omitted_slots import SlotKey
from manager.orchestrator.core.overlap import with_safe_order
from manager.orchestrator.core.reload_planning import may_reload
from manager.orchestrator.core.slots import is_global, list_eligible_node_ids
from manager.orchestrator.core.view import ServiceView
from manager.orchestrator.core.wanted_slots import count_wanted_tasks, group_slots, is_outdated
from manager.scheduler.core.pipeline import fits_any
from manager.scheduler.core.place import Unschedulable
from manager.scheduler.core.scheduler import Scheduler
from manager.scheduler.core.scopes import get_task_constraints
from manager.state.core.tables import slot_key
from manager.state.core.transaction import Transaction
from manager.state.objects.service import Service
from manager.state.objects.task import Task
from manager.state.queries.node_status import assume_registered
from manager.state.queries.rollouts import active_rollout
from skep.api.errors import SkepError
from skep.api.types.deploys.stacks import TaskForecast
from skep.api.types.tasks import TaskState, TaskStatus

_MIN_LIKELY_NODES: Final = 8
_MAX_LIKELY_NODES: Final = 100


class _TaskChanges(Struct, frozen=True, kw_only=True):
    """A service's new tasks, which need nodes, and the tasks that it stops.

    overlap: how many of the new tasks must be placed while the old ones still run.
    """

    service: Service
    forecast: TaskForecast
    new: list[Task]
    old: list[Task]
    overlap: int


def forecast_tasks(
    tx: Transaction, services: Iterable[Service], on_placed: Callable[[Task], None] = lambda _: None
) -> dict[str, TaskForecast]:
    """Return the forecast for each changed service, by name.

    The dry run is optimistic: it reports only tasks that are unschedulable even after the tasks
    that they replace have stopped, and the jobs have completed. `on_placed` is called with each
    new task that is assigned a node.
    """
    task_changes = [_compute_task_changes(tx, with_safe_order(tx, service)) for service in services]
    unplaced = {}
    if any(t.new for t in task_changes):
        unplaced = _simulate_scheduling(_DryRunScheduler(tx, on_placed), task_changes)
    return {
        t.service.spec.Name: replace(t.forecast, Unplaced=dict(unplaced.get(t.service.id, {})))
        for t in task_changes
    }


def list_likely_nodes(tx: Transaction, service: Service) -> tuple[tuple[str, ...], bool]:
    """Return the candidate nodes for a service's new tasks, and whether the placement is fixed.

    The scheduler decides later, so in a small cluster all suitable nodes are listed. In a large
    cluster, the service's current nodes come first, followed by the nodes with the fewest tasks.
    """
    slots = group_slots(tx, service, tx.now_ns)
    keys = _list_desired_slots(tx, service, sorted(slots, key=slot_order))[:_MAX_LIKELY_NODES]
    tasks = [pin_to_claim(tx, _build_pending_task(tx, service, key)) for key in keys]
    if all(task.node_id for task in tasks):
        node_ids = [*dict.fromkeys(task.node_id for task in tasks)]
        return tuple(id_ for id_ in node_ids if _fits(tx, tasks[0], id_)), True
    current_node_ids = {task.node_id for task in (*tasks, *tx.tasks.by(service=service.id))}
    node_ids = sorted(
        list_eligible_node_ids(tx, service),
        key=lambda id_: (id_ not in current_node_ids, tx.tasks.count(node=id_), id_),
    )
    fitting = (id_ for id_ in node_ids if _fits(tx, tasks[0], id_))
    return tuple(islice(fitting, max(2 * len(tasks), _MIN_LIKELY_NODES))), False


def _fits(tx: Transaction, task: Task, node_id: str) -> bool:
    node = tx.nodes.get(node_id)
    return node is not None and fits_any(task, {node_id: assume_registered(node)})


def _compute_task_changes(tx: Transaction, service: Service) -> _TaskChanges:
    slots = group_slots(tx, service, tx.now_ns)
    keys = _list_desired_slots(tx, service, sorted(slots, key=slot_order))
    reloaded_ids = {
        task.id
        for key in keys
        for task in slots.get(key, ())
        if active_rollout(tx, service.id) is None
        and is_outdated(tx, service, task)
        and may_reload(service, task, tx.nodes.get(task.node_id))
    }
    current = {
        key: [
            task
            for task in slots.get(key, ())
            if task.id in reloaded_ids or not is_outdated(tx, service, task)
        ]
        for key in keys
    }
    unfilled = [
        key for key in keys if not any(t.status.State > TaskState.PENDING for t in current[key])
    ]
    replaced = sum(key in slots and not current[key] for key in keys)
    kept_ids = {task.id for tasks in current.values() for task in tasks}
    if active_rollout(tx, service.id) is not None and not is_global(service):
        overlap = len(unfilled)
    else:
        overlap = int(
            replaced > 0 and update_policy(service.spec, is_rollback=False).is_start_first
        )
    return _TaskChanges(
        service=service,
        forecast=TaskForecast(
            Started=sum(key not in slots for key in keys),
            Replaced=replaced,
            Reloaded=len(reloaded_ids),
            Stopped=0 if service.job is not None else len(slots.keys() - current.keys()),
        ),
        new=[_build_pending_task(tx, service, key) for key in unfilled],
        old=[task for task in tx.tasks.by(service=service.id) if task.id not in kept_ids],
        overlap=overlap,
    )


def _list_desired_slots(tx: Transaction, service: Service, filled: list[SlotKey]) -> list[SlotKey]:
    """Return the slots that have a task after the deploy; for a job, at most MaxConcurrent."""
    wanted = count_wanted_tasks(tx, service)
    if is_global(service):
        return [*list_eligible_node_ids(tx, service)[:wanted]]
    if service.spec.Mode.ReplicatedJob is not None:
        wanted = min(wanted, service.spec.Mode.ReplicatedJob.MaxConcurrent or 0)
    taken = set(filled)
    free = (number for number in count(1) if number not in taken)
    return [*filled[:wanted], *islice(free, max(wanted - len(filled), 0))]


def _build_pending_task(tx: Transaction, service: Service, key: SlotKey) -> Task:
    task = new_task(
        ServiceView(service=service),
        f"{service.id}.{key}",
        tx.now_ns,
        desired=TaskState.RUNNING,
        slot=key if isinstance(key, int) else 0,
        node_id=key if isinstance(key, str) else "",
    )
    endpoint = replace(task.endpoint, Ports=task.endpoint.Spec.Ports)
    return replace(task, endpoint=endpoint, status=TaskStatus(State=TaskState.PENDING))


def _simulate_scheduling(
    dry_run: _DryRunScheduler, task_changes: Sequence[_TaskChanges]
) -> dict[str, Counter[str]]:
    """Count the unschedulable tasks, by service id and reason."""
    jobs = [t for t in task_changes if t.service.job is not None]
    services = [t for t in task_changes if t.service.job is None]
    dry_run.release(task for t in task_changes if not t.overlap for task in t.old)
    for job in jobs:
        dry_run.place(job.new[:1] if not is_global(job.service) else job.new)
        dry_run.release(job.new)
    dry_run.place(task for t in services for task in (t.new[: t.overlap] if t.overlap else t.new))
    overlapping = [t for t in services if t.overlap]
    dry_run.release(task for t in overlapping for task in t.old)
    dry_run.place(task for t in overlapping for task in t.new[t.overlap :])
    return dry_run.unplaced


class _DryRunScheduler:
    """A scheduler loaded with the cluster's nodes and running tasks; it commits nothing."""

    def __init__(self, tx: Transaction, on_placed: Callable[[Task], None]) -> None:
        self._on_placed = on_placed
        self.unplaced: dict[str, Counter[str]] = {}
        self._tx = tx
        self._scheduler = Scheduler(
            lambda task: tx.tasks.by(slot=slot_key(task.service_id, task.slot)),
            partial(get_task_constraints, tx),
            list_data_nodes=partial(list_data_nodes, tx),
        )
        for node in tx.nodes:
            self._scheduler.set_node(assume_registered(node))
        for task in tx.tasks.scan():
            if task.status.State > TaskState.PENDING and task.desired_state <= TaskState.COMPLETE:
                self._scheduler.set_task(task, tx.now_ns)

    def release(self, tasks: Iterable[Task]) -> None:
        """Free the resources of tasks."""
        for task in tasks:
            self._scheduler.remove_task(task)

    def place(self, tasks: Iterable[Task]) -> None:
        """Schedule tasks, and count the unschedulable ones."""
        by_id = {task.id: task for task in tasks}
        for task in by_id.values():
            self._scheduler.set_task(pin_to_claim(self._tx, task), self._tx.now_ns)
        reasons = {}
        for decision in chain.from_iterable(self._scheduler.schedule(self._tx.now_ns)):
            if isinstance(decision, Unschedulable):
                reasons[decision.task_id] = decision.reason
            else:
                self._on_placed(replace(by_id[decision.task_id], node_id=decision.node_id))
        service_ids = {task.service_id for task in by_id.values()}
        for service_id, error in self._scheduler.pop_errors().items():
            if service_id in service_ids and not isinstance(error, SkepError):
                raise error  # a bug, which must not look like a lack of nodes
        for task_id, reason in reasons.items():
            task = by_id[task_id]
            counts = self.unplaced.setdefault(task.service_id, Counter())
            counts[explain_pending(self._tx, task, reason)] += 1
            self._scheduler.remove_task(task)

"""The scheduler's state: nodes, their tasks, and pending tasks.

The scheduler receives every change of a node or task, and returns decisions on request. It applies
a decision immediately, as if it were committed; `undo_decision` reverts a decision whose commit
failed. It has no clock or store: its loop commits decisions in batches, and revalidates each one.

A *version* identifies a service and one version of its spec. All tasks of a version have the same
requirements, so any task can serve as the `sample` from which they are computed.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from functools import partial

from manager.scheduler.core.constraint import Constraint
from manager.scheduler.core.filters import Filter, PartitionFilter, VolumeStateFilter
from manager.scheduler.core.node_info import NodeInfo
from manager.scheduler.core.node_set import NodeSet
from manager.scheduler.core.partitions import (
    NO_PARTITIONED_NODES,
    PartitionedNodes,
    select_avoided_nodes,
)
from manager.scheduler.core.pending import PendingTasks
from manager.scheduler.core.pipeline import FilterPipeline
from manager.scheduler.core.place import (
    Assignment,
    Decision,
    Unschedulable,
    confirm_preassigned,
    place_tasks,
)
from manager.scheduler.core.pull_retries import PullRetryFilter, find_failed_pulls
from manager.scheduler.core.requirements import Requirements, ServiceVersion, build_requirements
from manager.scheduler.core.spread import ServiceLoad
from manager.state.objects.node import Node
from manager.state.objects.task import Task
from manager.state.queries.mounts import has_placeholders, list_cluster_mounts
from manager.state.queries.node_status import is_disconnected
from skep.api.reasons.nodes import NodeReason
from skep.api.types.nodes import NodeAvailability
from skep.api.types.tasks import TaskState

_MIN_BATCH_SIZE = 512
"""The minimum number of a service's tasks to place before other services have their turn."""

_MAX_REPLACEMENTS = 100
"""Larger batches are not searched for replaced tasks: updates rarely replace so many at once."""

_MAX_CACHED_REQUIREMENTS = 20_000
_MAX_REASON_LENGTH = 500
_FAILED_STATES = (TaskState.FAILED, TaskState.REJECTED)


def holds_same_resources(old: Task | None, task: Task) -> bool:
    """Return whether a changed task still holds the same resources on its node.

    This is the common case, because agents report every state of a starting task.
    """
    if old is None or old.node_id != task.node_id or old.desired_state is not task.desired_state:
        return False
    lowest, highest = TaskState.PENDING.rank, TaskState.RUNNING.rank
    return (
        lowest < old.status.State.rank <= highest
        and lowest < task.status.State.rank <= highest
        and old.generic_resources is task.generic_resources
    )


def _is_replacement(new: Task, old: Task) -> bool:
    """Return whether `new` is a stop-first replacement for `old`, a task in the same slot."""
    if not new.replaced_task_id or new.desired_state is not TaskState.READY:
        return False
    is_restart = old.attempt > 0 and old.spec_version < new.spec_version
    return old.id == new.replaced_task_id or is_restart


class Scheduler:
    """Tracks the nodes and their tasks, and assigns pending tasks to nodes.

    `get_slot_tasks` returns all tasks in the slot of a task. When a replacement is placed, the
    tasks that it replaces are not counted, since they will stop once it is running.
    `get_scope_constraints` is called once per spec, and cached until `invalidate_requirements`.
    `explain_volumes` returns why a task's cluster volumes are unavailable on a node, or "".
    `list_data_nodes` returns the ids of the nodes that have a task's volumes, the best first.
    `find_image_nodes` returns the ids of the nodes that probably have a task's image.
    `find_rejecting_nodes` returns the ids of the nodes that cannot fetch it, or on which another
    scope has a volume of the same name.
    """

    def __init__(
        self,
        get_slot_tasks: Callable[[Task], Iterable[Task]] = lambda _: (),
        get_scope_constraints: Callable[[Task], tuple[Constraint, ...]] = lambda _: (),
        explain_volumes: Callable[[Task, Node], str] = lambda _task, _node: "",
        list_data_nodes: Callable[[Task], Sequence[str]] = lambda _: (),
        find_image_nodes: Callable[[Task], Collection[str]] = lambda _: (),
        find_rejecting_nodes: Callable[[Task], Collection[str]] = lambda _: (),
    ) -> None:
        self._find_rejecting_nodes = find_rejecting_nodes
        self._find_image_nodes = find_image_nodes
        self._list_data_nodes = list_data_nodes
        self._explain_volumes = explain_volumes
        self._get_scope_constraints = get_scope_constraints
        self._get_slot_tasks = get_slot_tasks
        self._nodes = NodeSet()
        self._pending = PendingTasks()
        self._requirements: dict[ServiceVersion, Requirements] = {}
        self._is_retry_due = False
        self._partitioned_nodes = NO_PARTITIONED_NODES
        self._errors: dict[str, Exception] = {}

    @property
    def has_work(self) -> bool:
        """Return whether `schedule` could make any new decision."""
        return self.has_new_work or self._is_retry_due

    @property
    def has_new_work(self) -> bool:
        """Return whether any pending tasks have not been tried yet."""
        return self._pending.has_schedulable

    def pop_errors(self) -> dict[str, Exception]:
        """Return the exceptions since the last call, by service id, for the caller to log."""
        errors, self._errors = self._errors, {}
        return errors

    def estimate_retry_steps(self) -> int:
        """Estimate how many nodes and tasks a retry of the unschedulable tasks would visit."""
        version_count, task_count = self._pending.count_unschedulable()
        return version_count * len(self._nodes) + task_count

    def invalidate_requirements(self) -> None:
        """Invalidate the cached requirements, after the access policy has changed."""
        self._requirements.clear()
        self._request_retry()

    def on_volume_changed(self) -> None:
        """Try the unschedulable tasks again, after a cluster volume has changed."""
        self._request_retry()

    def set_partitioned_nodes(self, partitioned_nodes: PartitionedNodes) -> None:
        """Set the partitioned nodes. New tasks avoid them, since they would be unreachable."""
        if (
            partitioned_nodes is not self._partitioned_nodes
            and partitioned_nodes != self._partitioned_nodes
        ):
            self._request_retry()
        self._partitioned_nodes = partitioned_nodes

    def node(self, node_id: str) -> Node | None:
        """Return the scheduler's cached copy of a node."""
        info = self._nodes.info(node_id)
        return None if info is None else info.node

    def set_node(self, node: Node) -> None:
        """Add or update a node."""
        if self._nodes.set_node(node):
            self._request_retry()

    def remove_node(self, node_id: str) -> None:
        """Remove a node and its tasks."""
        self._nodes.remove_node(node_id)
        self._request_retry()  # refresh pending reasons that may mention the node

    def set_task(self, task: Task, now_ns: int) -> None:
        """Add or update a task. If the task has failed, record the failure against its node.

        A task is queued for scheduling if it is PENDING and still meant to run. Tasks in earlier
        states are handled by the allocator.
        """
        state, version = task.status.State, (task.service_id, task.spec_version)
        if state is TaskState.PENDING and task.desired_state <= TaskState.COMPLETE:
            self._release(task)
            self._pending.add(task)
            return
        self._pending.remove(task.id)
        if task.node_id and TaskState.PENDING.rank < state.rank <= TaskState.RUNNING.rank:
            self._nodes.add_task(task, self._get_requirements(task))
        elif self._release(task) and state in _FAILED_STATES:
            self._nodes.record_failure(task.node_id, version, now_ns)

    def remove_task(self, task: Task) -> None:
        """Remove a deleted task."""
        self._pending.remove(task.id)
        self._release(task)

    def undo_decision(self, task: Task) -> None:
        """Undo a decision that was not committed; `task` is the current object."""
        self.set_task(task, 0)

    def schedule(self, now_ns: int, *, may_retry: bool = True) -> Iterator[list[Decision]]:
        """Yield decisions in batches, with services taking turns, until no task can be placed.

        A batch holds about 500 tasks of one service, or more on a large cluster. Services take
        turns so that they share scarce resources. An unschedulable task is reported once. If
        `may_retry` is true, it is retried after a node changes or a task releases resources.
        """
        if may_retry and self._is_retry_due:
            self._is_retry_due = False
            self._pending.retry_all()
        versions = []
        for version in self._pending.schedulable():
            sample = self._pending.any_task(version)
            if sample is not None and list_cluster_mounts(sample.spec):
                yield from self._schedule_with_volumes(version, sample, now_ns)
            else:
                versions.append(version)
        for version in versions:
            if decisions := self._decide_or_report_error(
                version, partial(self._confirm_preassigned, version)
            ):
                yield decisions
        batch_size = max(_MIN_BATCH_SIZE, len(self._nodes) // 5)
        current_round = versions
        while current_round:
            next_round = []
            for version in current_round:
                decisions = self._decide_or_report_error(
                    version, partial(self._place_batch, version, batch_size, now_ns)
                )
                if decisions and not isinstance(decisions[-1], Unschedulable):
                    next_round.append(version)
                if unreported := self._drop_reported(decisions):
                    yield unreported
            current_round = next_round

    def _schedule_with_volumes(
        self, version: ServiceVersion, sample: Task, now_ns: int
    ) -> Iterator[list[Decision]]:
        """Make one attempt to place each task of a version that mounts cluster volumes.

        Several decisions may rely on the same free volume. When they are committed, the first task
        reserves the volume, and the other decisions are undone.
        """
        # Mark the version first, so that a task added between two batches clears the mark.
        self._pending.mark_unschedulable(version)
        task_ids = self._pending.unassigned(version)
        size = 1 if has_placeholders(list_cluster_mounts(sample.spec)) else _MIN_BATCH_SIZE
        batches = [[task.id] for task in self._pending.preassigned(version)]
        batches += [task_ids[start : start + size] for start in range(0, len(task_ids), size)]
        for batch in batches:
            if tasks := [*filter(None, map(self._pending.task, batch))]:
                place = partial(self._place_with_volumes, tasks, now_ns)
                decisions = self._decide_or_report_error(version, place)
                self._record_assignments(version, decisions)
                yield self._drop_reported(decisions)

    def _place_with_volumes(self, tasks: list[Task], now_ns: int) -> list[Decision]:
        task = tasks[0]
        volumes = VolumeStateFilter(partial(self._explain_volumes, task))
        if not task.node_id:
            return self._place(task, [task.id for task in tasks], now_ns, volumes)
        requirements = self._get_requirements(task)
        pipeline = FilterPipeline(requirements, volumes)
        return [
            confirm_preassigned(task.id, requirements, pipeline, self._nodes.info(task.node_id))
        ]

    def _place(
        self, sample: Task, task_ids: list[str], now_ns: int, *extra: Filter
    ) -> list[Decision]:
        requirements, nodes = self._get_requirements(sample), self._nodes
        load = ServiceLoad(
            nodes.count_tasks(requirements.service_id),
            self._count_tasks_being_replaced(task_ids),
            nodes.count_failures((sample.service_id, sample.spec_version), now_ns),
        )
        tree = nodes.node_tree(requirements)
        if avoided_ids := self._select_avoided_nodes(sample, task_ids, extra):
            extra = (*extra, PartitionFilter(avoided_ids))
        if not requirements.writes_volume:
            return place_tasks(task_ids, requirements, tree, load, nodes.infos, {}, *extra)
        preferred, waiting_decisions = self._find_preferred_nodes(
            task_ids, FilterPipeline(requirements)
        )
        # Tasks with data go first, so that the others do not take their nodes.
        task_ids = sorted(preferred, key=lambda task_id: not preferred[task_id])
        decisions = place_tasks(task_ids, requirements, tree, load, nodes.infos, preferred, *extra)
        return [*decisions, *waiting_decisions]

    def _select_avoided_nodes(
        self, sample: Task, task_ids: Sequence[str], extra: Sequence[Filter]
    ) -> frozenset[str]:
        """Return the ids of the partitioned nodes that these tasks must avoid."""
        partitioned_ids = (
            self._partitioned_nodes.select(sample) if self._partitioned_nodes else frozenset()
        )
        if not partitioned_ids:
            return partitioned_ids
        requirements = self._get_requirements(sample)
        tasks = [*filter(None, map(self._pending.task, task_ids))]
        pipeline = FilterPipeline(requirements)
        eligible_ids = (
            info.node.id
            for info in self._nodes.infos
            if pipeline.filter_static([info]) and all(other.fits(info) for other in extra)
        )
        slot_tasks = (other for task in tasks for other in self._get_slot_tasks(task))
        data_ids = (id_ for task in tasks for id_ in self._list_data_nodes(task)[:1])
        return select_avoided_nodes(
            partitioned_ids,
            eligible_ids,
            slot_tasks,
            data_ids if requirements.writes_volume else (),
        )

    def _find_preferred_nodes(
        self, task_ids: Sequence[str], pipeline: FilterPipeline
    ) -> tuple[dict[str, list[NodeInfo]], list[Unschedulable]]:
        """Return the preferred nodes by task id, and separately the tasks that must wait."""
        preferred, waiting_decisions = {}, []
        for task in filter(None, map(self._pending.task, task_ids)):
            infos = [*filter(None, map(self._nodes.info, self._list_data_nodes(task)))]
            if reason := infos and self._explain_wait(task, infos[0], pipeline):
                waiting_decisions.append(Unschedulable(task.id, reason))
            else:
                preferred[task.id] = infos
        return preferred, waiting_decisions

    def _explain_wait(self, task: Task, info: NodeInfo, pipeline: FilterPipeline) -> str:
        """Return the reason why a task must wait for the node that has its data, or "" if none."""
        node = info.node
        if node.spec.Availability != NodeAvailability.ACTIVE or pipeline.fits(info):
            return ""
        if NodeReason.LEADER_CHANGED in node.reasons:
            return f"waits for {node.display_name}, which has its volume, to reach the new leader"
        if is_disconnected(node):
            return f"waits for {node.display_name}, which has its volume, to reconnect"
        if pipeline.filter_static([info]) and any(
            info.is_stopping(other.id) for other in self._get_slot_tasks(task)
        ):
            return f"waits for the old task to stop on {node.display_name}, which has its volume"
        return ""

    def _decide_or_report_error(
        self, version: ServiceVersion, decide: Callable[[], list[Decision]]
    ) -> list[Decision]:
        """Call `decide`. If it raises, report the error on the pending tasks of this version.

        Other services are not affected. `pop_errors` returns the exception.
        """
        try:
            return decide()
        except Exception as error:
            self._errors[version[0]] = error
            self._pending.mark_unschedulable(version)
            reason = f"the task cannot be scheduled: {type(error).__name__}: {error}"
            preassigned = [task.id for task in self._pending.preassigned(version)]
            return [
                Unschedulable(task_id, reason[:_MAX_REASON_LENGTH])
                for task_id in (*preassigned, *self._pending.unassigned(version))
            ]

    def _confirm_preassigned(self, version: ServiceVersion) -> list[Decision]:
        """Return the decisions for a version's preassigned tasks."""
        tasks = self._pending.preassigned(version)
        if not tasks:
            return []
        requirements = self._get_requirements(tasks[0])
        pipeline = FilterPipeline(requirements)
        decisions = [
            confirm_preassigned(task.id, requirements, pipeline, self._nodes.info(task.node_id))
            for task in tasks
        ]
        decisions = self._retry_with_shared_reservation(decisions)
        self._record_assignments(version, decisions)
        if any(isinstance(decision, Unschedulable) for decision in decisions):
            self._pending.mark_unschedulable(version)
        return self._drop_reported(decisions)

    def _place_batch(self, version: ServiceVersion, batch_size: int, now_ns: int) -> list[Decision]:
        """Place the next `batch_size` tasks of a spec version.

        If a task finds no node, all remaining tasks are reported as unschedulable too.
        """
        sample = self._pending.any_unassigned(version)
        if sample is None:
            return []
        task_ids = self._pending.unassigned(version, batch_size)
        decisions = (
            self._keep_in_place(sample, task_ids)
            or self._place_pull_retries(sample, task_ids, now_ns)
            or self._avoid_rejecting_nodes(sample, task_ids, now_ns)
            or self._retry_with_shared_reservation(self._place(sample, task_ids, now_ns))
        )
        self._record_assignments(version, decisions)
        decisions.sort(key=lambda decision: isinstance(decision, Unschedulable))
        last = decisions[-1]
        if isinstance(last, Unschedulable):
            self._pending.mark_unschedulable(version)
            decided = {decision.task_id for decision in decisions}
            remaining_ids = [
                task_id for task_id in self._pending.unassigned(version) if task_id not in decided
            ]
            remaining = self._retry_with_shared_reservation(
                [Unschedulable(task_id, last.reason) for task_id in remaining_ids]
            )
            self._record_assignments(version, remaining)
            decisions += remaining
        return decisions

    def _keep_in_place(self, sample: Task, task_ids: list[str]) -> list[Decision]:
        """Keep tasks on their slot's node even if it is full, by sharing the slot's reservation.

        They would otherwise be moved away from their volumes, or use another slot's capacity.
        """
        if not self._get_requirements(sample).writes_volume:
            tasks = filter(None, map(self._pending.task, task_ids))
            task_ids = [task.id for task in tasks if task.attempt and not task.replaced_task_id]
        return [*filter(None, map(self._assign_with_shared_reservation, task_ids))]

    def _place_pull_retries(self, sample: Task, task_ids: list[str], now_ns: int) -> list[Decision]:
        """Place retries of failed pulls on a node with the image, or else on any untried node.

        Tasks that fit on no such node, and tasks with volume data, are scheduled normally.
        """
        retry_ids: list[str] = []
        failed: set[str] = set()
        writes_volume = self._get_requirements(sample).writes_volume
        for task in filter(None, map(self._pending.task, task_ids)):
            node_ids = find_failed_pulls(task, self._get_slot_tasks(task)) if task.attempt else ()
            if node_ids and not (writes_volume and self._list_data_nodes(task)):
                retry_ids.append(task.id)
                failed.update(node_ids)
        for candidates in (self._find_image_nodes(sample), ()) if retry_ids else ():
            decisions = self._place(sample, retry_ids, now_ns, PullRetryFilter(failed, candidates))
            if any(isinstance(decision, Assignment) for decision in decisions):
                return [decision for decision in decisions if isinstance(decision, Assignment)]
        return []

    def _avoid_rejecting_nodes(
        self, sample: Task, task_ids: list[str], now_ns: int
    ) -> list[Decision]:
        """Place tasks on nodes that would accept them, if some nodes would not.

        Tasks that fit on no such node, and tasks with volume data, are scheduled normally.
        """
        if not (avoided_ids := self._find_rejecting_nodes(sample)):
            return []
        if self._get_requirements(sample).writes_volume:
            tasks = filter(None, map(self._pending.task, task_ids))
            task_ids = [task.id for task in tasks if not self._list_data_nodes(task)]
        decisions = self._place(sample, task_ids, now_ns, PullRetryFilter(avoided_ids))
        return [decision for decision in decisions if isinstance(decision, Assignment)]

    def _retry_with_shared_reservation(self, decisions: list[Decision]) -> list[Decision]:
        return [
            (
                isinstance(decision, Unschedulable)
                and self._assign_with_shared_reservation(decision.task_id)
            )
            or decision
            for decision in decisions
        ]

    def _assign_with_shared_reservation(self, task_id: str) -> Assignment | None:
        """Let a task and its stop-first replacement share their reservations, if they need to.

        Either may be the pending task: the old task can be restarted while its replacement waits.
        """
        task = self._pending.task(task_id)
        if task is None or not (task.replaced_task_id or task.attempt):
            return None
        requirements = self._get_requirements(task)
        pipeline = FilterPipeline(requirements)
        for other in self._get_slot_tasks(task) if pipeline.has_dynamic_filters else ():
            info = self._nodes.info(other.node_id)
            is_pair = _is_replacement(task, other) or _is_replacement(other, task)
            if info is None or not is_pair or task.node_id not in ("", other.node_id):
                continue
            if not pipeline.has_capacity(info):
                resources = info.assign_in_place(task_id, requirements, other.id, pipeline.fits)
                if resources is not None:
                    node_id = other.node_id
                    return Assignment(task_id=task_id, node_id=node_id, generic_resources=resources)
        return None

    def _count_tasks_being_replaced(self, task_ids: Sequence[str]) -> Counter[NodeInfo]:
        """Return the number of tasks on each node that will stop once these tasks run."""
        if len(task_ids) > _MAX_REPLACEMENTS:
            return Counter()
        waiting = filter(None, map(self._pending.task, task_ids))
        return Counter(
            info
            for task in waiting
            for other in self._get_slot_tasks(task)
            if other.id != task.id
            and other.desired_state <= TaskState.COMPLETE
            and TaskState.PENDING < other.status.State <= TaskState.RUNNING
            and (info := self._nodes.info(other.node_id)) is not None
        )

    def _record_assignments(self, version: ServiceVersion, decisions: list[Decision]) -> None:
        for decision in decisions:
            if not isinstance(decision, Unschedulable):
                self._nodes.record_assignment(version[0], decision.task_id, decision.node_id)
                self._pending.remove(decision.task_id)

    def _drop_reported(self, decisions: list[Decision]) -> list[Decision]:
        """Omit `Unschedulable` decisions whose reason is already in the task's status."""
        return [
            decision
            for decision in decisions
            if not isinstance(decision, Unschedulable)
            or (task := self._pending.task(decision.task_id)) is None
            or task.status.Err != decision.reason
        ]

    def _get_requirements(self, task: Task) -> Requirements:
        """Return a task's requirements, which all tasks of a version share in memory."""
        if not task.service_id:
            return build_requirements(task)
        version = (task.service_id, task.spec_version)
        requirements = self._requirements.get(version)
        if requirements is None:
            if len(self._requirements) >= _MAX_CACHED_REQUIREMENTS:
                self._requirements.clear()
            requirements = build_requirements(task, self._get_scope_constraints(task))
            self._requirements[version] = requirements
        return requirements

    def _request_retry(self) -> None:
        self._is_retry_due = self._pending.has_unschedulable

    def _release(self, task: Task) -> bool:
        """Release a task's resources; return False if it held none."""
        if not self._nodes.release_task(task.id, task.node_id):
            return False
        self._request_retry()
        return True

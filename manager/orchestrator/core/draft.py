"""A mutable draft of a service's tasks, shared by the steps of one reconciliation.

Each step sees the changes that the earlier steps have planned. A *slot* is the position of one
replica, and holds its current and past tasks. During a rollout, a slot can hold both stable tasks
(old spec) and canary tasks (new spec).
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from functools import cached_property
from itertools import islice

from msgspec.structs import replace

from manager.orchestrator.core.actions import (
    Action,
    CreateTask,
    ReconcilePlan,
    RecordGroup,
    ReloadTask,
    SetDesiredState,
)
from manager.orchestrator.core.defaults import UpdateSettings, get_service_policy
from manager.orchestrator.core.dirty import CanaryClassifier, is_dirty, needs_update
from manager.orchestrator.core.new_task import new_task
from manager.orchestrator.core.omitted_slots import MAX_SLOTS_PER_PASS, OmittedSlots, SlotKey
from manager.orchestrator.core.readiness import build_baseline, inherit_baseline, with_check
from manager.orchestrator.core.reload_progress import request_reload
from manager.orchestrator.core.view import NewId, ServiceView
from manager.scheduler.core.pipeline import fits_any
from manager.state.objects.node import Node
from manager.state.objects.rollout import DEFAULT_INTERVAL_NS, Rollout
from manager.state.objects.service import Service
from manager.state.objects.task import CrashCount, Task
from manager.state.queries.node_status import is_silent, is_up
from manager.state.queries.replication import is_group_task
from manager.state.queries.targets import is_target
from skep.api.types.deploys.readiness import ReadinessCheck, ReadinessReport
from skep.api.types.tasks import PORT_TIMEOUT_LABEL, TaskState

_NONE_OMITTED = OmittedSlots()
"""Shared by all drafts that omit no slots; must not be mutated."""


def get_slot_key(task: Task) -> SlotKey:
    """Return the key of a task's slot: the slot number, or the node id for a global task."""
    return task.slot or task.node_id


def slot_order(key: SlotKey) -> tuple[int, str]:
    """Return a sort key for slots: by number, or by node."""
    return (key, "") if isinstance(key, int) else (0, key)


def task_order(task: Task) -> tuple[int, int, str]:
    """Return a sort key for a slot's tasks: oldest first."""
    return task.meta.created_ns, task.meta.version_index, task.id


def with_task_spec(service: Service, task: Task) -> Service:
    """Return the service with the spec from which a task was created."""
    spec = replace(
        service.spec,
        TaskTemplate=task.spec,
        Labels=task.service_labels,
        EndpointSpec=task.endpoint.Spec,
    )
    return replace(service, spec=spec, spec_version=task.spec_version)


class ServiceDraft:
    """A service's planned tasks by slot, and the actions needed to reach that state.

    `target_state` is the state that tasks should reach: RUNNING, or COMPLETE for jobs.
    `omitted` summarizes the slots whose tasks are not loaded; a step loads them with `include`.
    `group` is the planned record of a replication group; None for other services.
    """

    def __init__(self, view: ServiceView, now_ns: int, new_id: NewId) -> None:
        self.view = view
        self.service = view.service
        self.nodes = view.nodes
        self.now_ns = now_ns
        self.group = view.service.group
        self.omitted = view.omitted or _NONE_OMITTED
        self.target_state = TaskState.RUNNING if view.service.job is None else TaskState.COMPLETE
        self._target_rank = self.target_state.rank
        self._new_id = new_id
        self._original_tasks = {task.id: task for task in view.tasks}
        self._tasks = dict(self._original_tasks)
        self._other_actions: list[Action] = []
        self._reloads: list[Action] = []
        self._wake_times_ns: list[int] = []
        self._slots: dict[SlotKey, list[Task]] | None = None
        self._slot_ids: tuple[int, dict[SlotKey, list[str]]] = 0, {}
        self._template: tuple[Service, Task] | None = None

    @property
    def tasks(self) -> list[Task]:
        """Return the planned tasks."""
        return list(self._tasks.values())

    def has_task_on(self, matches: Callable[[Node | None], bool]) -> bool:
        """Return whether the node of any planned task matches. Each node is tested once."""
        node_ids = {task.node_id for task in self._tasks.values()}
        return any(map(matches, map(self.nodes.get, node_ids)))

    def include(self, keys: Iterable[SlotKey]) -> None:
        """Add the tasks of these slots to the draft, if they were omitted."""
        if self.view.omitted is not None:
            for task in self.omitted.include(keys):
                self._original_tasks[task.id] = self._tasks[task.id] = task
                self._slots = None

    def include_batch(self, keys: Iterable[SlotKey]) -> list[SlotKey]:
        """Add a batch of slots to the draft, to be filled or removed, and return the batch.

        For a large service, a batch has at most `MAX_SLOTS_PER_PASS` slots, and a full batch
        schedules another reconciliation.
        """
        limit = None if self.view.omitted is None else MAX_SLOTS_PER_PASS
        batch = list(islice(keys, limit))
        if len(batch) == limit:
            self.wake_at(self.now_ns)
        self.include(batch)
        return batch

    def is_runnable(self, task: Task) -> bool:
        """Return whether a task should run, now or later."""
        return task.desired_state.rank <= self._target_rank

    def may_still_be_running(self, task: Task) -> bool:
        """Return whether a task was told to stop, but its node has not reported it stopped."""
        return (
            not self.is_runnable(task)
            and TaskState.ASSIGNED <= task.status.State <= TaskState.RUNNING
            and task.node_id in self.nodes
        )

    def is_blocking(self, old: Task, new: Task) -> bool:
        """Return whether a slot's old task may still run, so that the new one must wait.

        A task on a down node may keep running, and cannot be stopped until the node reconnects. A
        new task on another node does not wait for it. An unassigned task does wait, since it may
        be scheduled on the same node.
        """
        if not self.may_still_be_running(old):
            return False
        return is_up(self.nodes.get(old.node_id)) or new.node_id in ("", old.node_id)

    def find_replaced_task(self, task: Task) -> Task | None:
        """Return the old task that keeps running while `task`, its replacement, waits to start."""
        if not task.replaced_task_id or task.desired_state is not TaskState.READY:
            return None
        old = self._tasks.get(task.replaced_task_id)
        if old is not None and self.is_runnable(old):
            return old
        if self.view.stable is not None:
            return None
        # While an update waits for dependencies, the old task may have restarted with its old spec.
        newer_versions = (task.spec_version, self.service.spec_version)
        others = map(self._tasks.__getitem__, self._list_slot_ids(get_slot_key(task)))
        return next(
            (t for t in others if self.is_runnable(t) and t.spec_version not in newer_versions),
            None,
        )

    def _list_slot_ids(self, key: SlotKey) -> list[str]:
        """Return the ids of a slot's tasks, from a cache that survives changes of task state."""
        if self._slot_ids[0] != len(self._tasks):
            ids = {key: [task.id for task in tasks] for key, tasks in self.slots().items()}
            self._slot_ids = len(self._tasks), ids
        return self._slot_ids[1][key]

    def get_stop_request_ns(self, task: Task) -> int:
        """Return an upper bound on the time at which the task was told to stop."""
        stored = self._original_tasks.get(task.id)
        return self.now_ns if stored is None or self.is_runnable(stored) else task.meta.updated_ns

    def get_update_policy(self, *, is_rollback: bool = False) -> UpdateSettings:
        """Return the service's policy for updates or rollbacks, with its stack's default order."""
        overlaps = self.view.defaults_to_start_first
        return get_service_policy(
            self.service, is_rollback=is_rollback, defaults_to_start_first=overlaps
        )

    def initial_state(self, slot: Iterable[Task]) -> TaskState:
        """Return a new task's desired state: READY while the slot's old task may still run."""
        return TaskState.READY if any(map(self.may_still_be_running, slot)) else self.target_state

    @cached_property
    def has_suitable_node(self) -> bool:
        """Return whether any node is eligible for the service, regardless of its free resources."""
        return fits_any(new_task(self.view, "", self.now_ns, desired=self.target_state), self.nodes)

    def slots(self) -> dict[SlotKey, list[Task]]:
        """Return the tasks by slot, oldest first. The caller must not mutate the result."""
        if self._slots is None:
            self._slots = _group_by_slot(self._tasks.values())
        return self._slots

    def service_for(self, task: Task) -> Service:
        """Return the version of the service that a task belongs to: current or stable."""
        stable = self.view.stable
        return self.service if stable is None or self._canary_classifier.is_canary(task) else stable

    def is_held(self, spec_version: int) -> bool:
        """Return whether the tasks of a spec version wait for the service's dependencies."""
        if spec_version == self.service.spec_version:
            return bool(self.view.unmet_dependencies)
        return spec_version in self.view.held_versions

    def get_restart_version(self, task: Task) -> Service:
        """Return the service version to use when a task is restarted or rescheduled.

        While an update waits for dependencies, the task keeps its own version, so that the old
        version keeps serving traffic. So does a member of a replication group, until its turn.
        """
        service = self.service
        if is_group_task(task) and is_dirty(service, task, self.nodes.get(task.node_id)):
            return with_task_spec(service, task)
        if self.view.waits_for_update and self.view.stable is not None:
            return self.get_running_version(task)
        is_update_held = self.view.unmet_dependencies and service.job is None
        if not is_update_held or self.view.stable is not None or self.is_held(task.spec_version):
            return self.service_for(task)
        return with_task_spec(service, task)

    def get_running_version(self, task: Task) -> Service:
        """Return the service version that a task runs, so that a paused update stays paused."""
        service = self.service_for(task)
        is_outdated = needs_update(service, task, self.nodes.get(task.node_id))
        return with_task_spec(service, task) if is_outdated else service

    @cached_property
    def _canary_classifier(self) -> CanaryClassifier:
        stable = self.view.stable
        return CanaryClassifier(self.service, stable.spec if stable else None, self.nodes.get)

    def split_by_version(self, tasks: list[Task]) -> list[list[Task]]:
        """Split a slot's tasks into [stable, canary]; return [tasks] outside of a rollout."""
        if self.view.stable is None:
            return [tasks]
        canaries = self.canary_tasks(tasks)
        return [[task for task in tasks if task not in canaries], canaries]

    def group_by_version(self) -> list[tuple[list[Task], ...]]:
        """Group the slots' tasks into stable and canary, or into one group outside a rollout."""
        slots = self.slots()
        groups_by_slot = [
            self.split_by_version(slots[key]) for key in sorted(slots, key=slot_order)
        ]
        return list(zip(*groups_by_slot, strict=True))

    def canary_tasks(self, tasks: list[Task]) -> list[Task]:
        """Return the canary tasks among `tasks`; [] outside of a rollout."""
        if self.view.stable is None:
            return []
        return [task for task in tasks if self.service_for(task) is self.service]

    def has_canary(self, tasks: list[Task]) -> bool:
        """Return whether a slot has a runnable canary task."""
        return any(map(self.is_runnable, self.canary_tasks(tasks)))

    def create(
        self,
        desired: TaskState,
        *,
        slot: int = 0,
        node_id: str = "",
        version: Service | None = None,
        start_ns: int = 0,
        attempt: int = 0,
        restart_times_ns: Iterable[int] = (),
        consecutive_early_exits: int = 0,
        crashes: CrashCount | None = None,
        drained_node_id: str = "",
        ending_task_id: str = "",
        replaced_task_id: str = "",
        is_replacement: bool = False,
    ) -> None:
        """Plan a new task in a slot or on a node, from the given `version` of the service.

        During a rollout, `version` defaults to the stable service. A task that waits for
        dependencies stays in READY.
        """
        task = self._get_template(version or self.view.stable or self.service)
        if self.is_held(task.spec_version):
            desired = TaskState.READY
        if self.view.rollout is not None and version is self.service:
            task = _with_port_timeout(task, self.view.rollout)
        elif (
            (drained_node_id and desired is TaskState.RUNNING)
            or (is_replacement and self.view.waits_for_ports)
            or self._is_on_absent_node(replaced_task_id)
        ):
            task = _with_port_timeout(task, None)
        self._slots = None
        task_id = self._new_id()
        self._tasks[task_id] = replace(
            task,
            id=task_id,
            desired_state=desired,
            slot=slot,
            node_id=node_id,
            start_ns=start_ns,
            attempt=attempt,
            restart_times_ns=list(restart_times_ns),
            consecutive_early_exits=consecutive_early_exits,
            crashes=crashes if self.view.may_store_crashes else None,
            drained_node_id=drained_node_id,
            ending_task_id=ending_task_id,
            replaced_task_id=replaced_task_id,
        )

    def _is_on_absent_node(self, task_id: str) -> bool:
        task = self._tasks.get(task_id)
        node = None if task is None else self.nodes.get(task.node_id)
        return task is not None and (not is_up(node) or is_silent(node))

    def _get_template(self, version: Service) -> Task:
        """Return the prototype for a version's new tasks, cached so that they share its fields."""
        if self._template is None or self._template[0] is not version:
            task = new_task(self.view, "", self.now_ns, desired=self.target_state, version=version)
            self._template = version, with_check(task, self._build_readiness_check(version))
        return self._template[1]

    def _build_readiness_check(self, version: Service) -> ReadinessCheck | None:
        """Return the check for a version's tasks, with a baseline if they replace other tasks."""
        check = self.view.readiness_check
        if check is None or not self._is_wanted(version):
            return check
        tasks = [*self._original_tasks.values()]
        if self.omitted.outdated:
            tasks += self.omitted.load(min(self.omitted.outdated, key=slot_order))
        return replace(check, baseline=self._find_baseline(version, tasks))

    def _is_wanted(self, version: Service) -> bool:
        """Return whether a version is the service's, or the stable version of its rollout."""
        return version is self.view.stable or version.spec_version == self.service.spec_version

    def _find_baseline(self, version: Service, tasks: list[Task]) -> ReadinessReport | None:
        """Return how the tasks answer that a version replaces, whatever the cause."""

        def is_replaced(task: Task) -> bool:
            return needs_update(version, task, self.nodes.get(task.node_id))

        if version is self.view.stable:  # it never replaces a canary task
            tasks = [task for task in tasks if self.service_for(task) is version]
        serving = [*filter(is_target, tasks)]
        own_side = [task for task in serving if self.service_for(task) is version]
        if any(map(is_replaced, own_side)):
            return build_baseline(version.spec, own_side)
        # An abort stops a few global canaries at once, so they no longer serve when replaced.
        aborted = sorted(tasks, key=task_order) if self.view.aborted_ns and serving else []
        last_tasks = {get_slot_key(task): task for task in aborted}.values()
        if any(map(is_replaced, (*serving, *last_tasks))):
            return build_baseline(version.spec, serving)
        if not self.view.guards_stop_first:
            return None
        # A slot's task has stopped for a replacement that is now replaced too.
        served_slots = {get_slot_key(task) for task in serving}
        unserved = (task for task in tasks if get_slot_key(task) not in served_slots)
        for task in sorted(unserved, key=task_order, reverse=True):
            if task.running_ns or not (is_replaced(task) or self.is_runnable(task)):
                break
            if baseline := inherit_baseline(version.spec, task):
                return baseline
        return None

    def set_desired_state(self, task: Task, state: TaskState) -> None:
        """Plan a change of a task's desired state."""
        self._slots = None
        self._tasks[task.id] = replace(self._tasks[task.id], desired_state=state)

    def reload(self, task: Task, version: Service) -> None:
        """Plan a task's switch to the secrets and configs of a version of the service."""
        spec, spec_version = version.spec.TaskTemplate, version.spec_version
        self._slots = None
        self._tasks[task.id] = request_reload(self._tasks[task.id], spec, spec_version, self.now_ns)
        self._reloads.append(ReloadTask(task.id, spec, spec_version, self.now_ns))

    def add_action(self, action: Action) -> None:
        """Plan an action that has no dedicated method in this class."""
        self._other_actions.append(action)

    def wake_at(self, time_ns: int) -> None:
        """Request another reconciliation at a later time."""
        self._wake_times_ns.append(time_ns)

    def wait_until(self, time_ns: int) -> bool:
        """Return whether `time_ns` is in the future; if so, schedule a reconciliation for then."""
        if self.now_ns < time_ns:
            self.wake_at(time_ns)
        return self.now_ns < time_ns

    def plan(self) -> ReconcilePlan:
        """Return the actions: changes of desired states first, then task creations.

        Reloads come last, so that no reload is committed before its update status.
        """
        state_changes: list[Action] = []
        creations: list[Action] = []
        for task in self._tasks.values():
            before = self._original_tasks.get(task.id)
            if before is None:
                creations.append(CreateTask(task))
            elif before.desired_state is not task.desired_state:
                state_changes.append(SetDesiredState(task.id, task.desired_state))
        actions = [*state_changes, *creations, *self._other_actions, *self._reloads]
        if self.group != self.service.group:
            actions.append(RecordGroup(self.service.id, self.group))
        return ReconcilePlan(actions, min(self._wake_times_ns, default=0))


def _with_port_timeout(task: Task, rollout: Rollout | None) -> Task:
    """Label a task so that its agent reports RUNNING only once its ports are open."""
    analysis = None if rollout is None else rollout.analysis
    timeout_ns = DEFAULT_INTERVAL_NS if analysis is None else analysis.interval_ns
    labels = {**task.service_labels, PORT_TIMEOUT_LABEL: f"{timeout_ns // 1_000_000}ms"}
    return replace(task, service_labels=labels)


def _group_by_slot(tasks: Iterable[Task]) -> dict[SlotKey, list[Task]]:
    slots: dict[SlotKey, list[Task]] = {}
    for task in tasks:
        slots.setdefault(get_slot_key(task), []).append(task)
    for slot in slots.values():
        if len(slot) > 1:
            slot.sort(key=task_order)
    return slots

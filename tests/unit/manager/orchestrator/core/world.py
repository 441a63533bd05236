"""An in-memory cluster with one service: a store, a scheduler, agents and a manual clock."""

from __future__ import annotations

from collections.abc import Callable
from itertools import count
from typing import Any

from msgspec.structs import replace

from manager.orchestrator.core.actions import (
    Action,
    CreateTask,
    DeleteService,
    DeleteTask,
    RejectTask,
    RollBack,
    SetDesiredState,
    SetUpdateStatus,
)
from manager.orchestrator.core.reaper import reap
from manager.orchestrator.core.reconcile import reconcile
from manager.orchestrator.core.view import ServiceView
from manager.state.objects.node import Node
from manager.state.objects.service import JobRun, Service
from manager.state.objects.task import Task
from manager.state.queries.node_status import is_schedulable
from manager.state.queries.task_state import apply_status
from skep.api.types.container_spec import ContainerSpec
from skep.api.types.services import (
    GlobalJob,
    GlobalService,
    ReplicatedJob,
    ReplicatedService,
    ServiceMode,
    ServiceSpec,
    UpdateConfig,
)
from skep.api.types.tasks import RestartPolicy, TaskSpec, TaskState, TaskStatus
from skep.process.times import SECOND_NS, to_api_time
from tests.unit.manager.orchestrator.core.index_check import IndexCheck
from tests.unit.manager.scheduler.core.samples import node

S = TaskState
STEPS = [S.ASSIGNED, S.ACCEPTED, S.PREPARING, S.READY, S.STARTING, S.RUNNING]


def replicas(number: int) -> ServiceMode:
    """Return the mode of a replicated service."""
    return ServiceMode(Replicated=ReplicatedService(number))


GLOBAL = ServiceMode(Global=GlobalService())
GLOBAL_JOB = ServiceMode(GlobalJob=GlobalJob())


def job(max_concurrent: int | None, total: int | None = None) -> ServiceMode:
    """Return the mode of a replicated job."""
    return ServiceMode(
        ReplicatedJob=ReplicatedJob(MaxConcurrent=max_concurrent, TotalCompletions=total)
    )


def spec(
    mode: ServiceMode,
    image: str = "a",
    *,
    restart: RestartPolicy | None = None,
    update: UpdateConfig | None = None,
    rollback: UpdateConfig | None = None,
    **task: Any,
) -> ServiceSpec:
    """Return a service's spec."""
    return ServiceSpec(
        Name="web",
        Mode=mode,
        TaskTemplate=TaskSpec(
            ContainerSpec=ContainerSpec(Image=image), RestartPolicy=restart, **task
        ),
        UpdateConfig=update,
        RollbackConfig=rollback,
    )


class World:
    """One service in a store, and the components that act on it."""

    def __init__(
        self, service_spec: ServiceSpec, names: str = "abc", history_limit: int = 5
    ) -> None:
        is_job = (
            service_spec.Mode.ReplicatedJob is not None or service_spec.Mode.GlobalJob is not None
        )
        self.service: Service | None = Service(
            id="web", spec=service_spec, spec_version=1, job=JobRun(iteration=1) if is_job else None
        )
        self.nodes: dict[str, Node] = {name: node(name) for name in names}
        self.tasks: dict[str, Task] = {}
        self.now_ns = 1_000 * SECOND_NS
        self.history_limit = history_limit
        self.should_rebalance = False
        self.wake_ns = 0
        self.fails: Callable[[Task], bool] = lambda _: False
        self._index_check = IndexCheck()
        self._ids = count(1)
        self._versions = count(2)

    # User operations

    def update(self, service_spec: ServiceSpec) -> None:
        """Change the service's spec, as the update operation does."""
        assert self.service is not None
        before = self.service
        run = None if before.job is None else JobRun(iteration=before.job.iteration + 1)
        self.service = replace(
            before,
            spec=service_spec,
            spec_version=next(self._versions),
            previous_spec=before.spec,
            previous_spec_version=before.spec_version,
            update_status=None,
            job=run,
        )

    def remove(self) -> None:
        """Remove the service."""
        assert self.service is not None
        self.service = replace(self.service, is_removed=True)

    def set_node(self, name: str, **parts: Any) -> None:
        """Change a node."""
        self.nodes[name] = node(name, **parts)

    # Managers and agents

    def view(self) -> ServiceView:
        """Return the orchestrator's input."""
        assert self.service is not None
        return ServiceView(
            service=self.service,
            tasks=list(self.tasks.values()),
            nodes=self.nodes,
            history_limit=self.history_limit,
            should_rebalance=self.should_rebalance,
        )

    def orchestrate(self) -> list[Action]:
        """Reconcile once, and return the applied actions."""
        if self.service is None:
            return []
        view = self.view()
        plan = reconcile(view, self.now_ns, lambda: f"t{next(self._ids)}")
        self._index_check.compare(view, self.now_ns, plan)
        self.wake_ns = plan.wake_ns
        for action in plan.actions:
            self._apply(action)
        return plan.actions

    def schedule(self) -> None:
        """Give new tasks the first node with the fewest tasks."""
        for task in list(self.tasks.values()):
            if task.status.State is not S.NEW or task.desired_state > S.COMPLETE:
                continue
            node_id = task.node_id or self._least_loaded_node()
            if node_id and (target := self.nodes.get(node_id)) and is_schedulable(target):
                self.tasks[task.id] = replace(task, node_id=node_id)
                self.set_state(task.id, S.PENDING)
                self.set_state(task.id, S.ASSIGNED)

    def step_agent(self, task_id: str) -> None:
        """Advance a task one step towards its desired state, as its agent would."""
        task = self.tasks[task_id]
        state, desired = task.status.State, task.desired_state
        task_node = self.nodes.get(task.node_id)
        if (
            task_node is None
            or task_node.status.State == "down"
            or not S.ASSIGNED <= state <= S.RUNNING
        ):
            return
        if desired > S.COMPLETE:
            self.set_state(task_id, S.SHUTDOWN)
        elif state is S.STARTING and self.fails(task):
            self.set_state(task_id, S.FAILED)
        elif state is S.RUNNING:
            if desired is S.COMPLETE:
                self.set_state(task_id, S.COMPLETE)
        elif state < desired:
            self.set_state(task_id, STEPS[STEPS.index(state) + 1])

    def set_state(self, task_id: str, state: TaskState) -> None:
        """Record an observed state."""
        task = self.tasks[task_id]
        status = TaskStatus(Timestamp=to_api_time(self.now_ns), State=state)
        self.tasks[task_id] = apply_status(task, status, self.now_ns)

    def reap(self) -> None:
        """Run the task reaper."""
        if self.service is not None:
            for action in reap(self.view()):
                self._apply(action)

    def round(self) -> int:
        """Run each component once; return the orchestrator's number of actions."""
        action_count = len(self.orchestrate())
        self.schedule()
        for task_id in list(self.tasks):
            self.step_agent(task_id)
        self.reap()
        return action_count

    def settle(self, rounds: int = 400) -> None:
        """Run until nothing is left to do, advancing the clock whenever all components wait."""
        for _ in range(rounds):
            before = (dict(self.tasks), self.service)
            self.round()
            if before != (self.tasks, self.service):
                continue
            if not self.wake_ns:
                return
            self.now_ns = max(self.wake_ns, self.now_ns)
        raise AssertionError(f"does not settle: {self.tasks}")

    def settle_for(self, duration_ns: int) -> None:
        """Run for this duration."""
        end_ns = self.now_ns + duration_ns
        while self.now_ns < end_ns:
            for _ in range(10):
                self.round()
            self.pass_time(1)

    def pass_time(self, seconds: float) -> None:
        """Advance the clock."""
        self.now_ns += int(seconds * SECOND_NS)

    # Queries for tests

    def running(self, image: str | None = None) -> list[Task]:
        """Return the running tasks whose desired state is RUNNING, optionally of one image."""
        return [
            task
            for task in self.tasks.values()
            if task.status.State is S.RUNNING and task.desired_state is S.RUNNING
            if image is None or self.image(task) == image
        ]

    def image(self, task: Task) -> str:
        """Return a task's image."""
        assert task.spec.ContainerSpec is not None
        return task.spec.ContainerSpec.Image

    def slots(self) -> list[int]:
        """Return the slots with a running task."""
        return sorted(task.slot for task in self.running())

    @property
    def status(self) -> str:
        """Return the state of the update."""
        assert self.service is not None
        status = self.service.update_status
        return "" if status is None else status.State

    @property
    def message(self) -> str:
        """Return the message of the update."""
        assert self.service is not None
        status = self.service.update_status
        return "" if status is None else status.Message

    def _least_loaded_node(self) -> str:
        loads = {name: 0 for name, candidate in self.nodes.items() if is_schedulable(candidate)}
        for task in self.tasks.values():
            if task.node_id in loads and task.desired_state <= S.COMPLETE:
                loads[task.node_id] += 1
        return min(loads, key=lambda name: (loads[name], name), default="")

    def _apply(self, action: Action) -> None:
        assert self.service is not None
        match action:
            case CreateTask(task):
                self.tasks[task.id] = task
            case SetDesiredState(task_id, state):
                task = self.tasks[task_id]
                assert task.desired_state < state
                meta = replace(task.meta, updated_ns=self.now_ns)
                self.tasks[task_id] = replace(task, desired_state=state, meta=meta)
            case DeleteTask(task_id):
                del self.tasks[task_id]
            case RejectTask(task_id, _):
                self.set_state(task_id, S.REJECTED)
            case SetUpdateStatus(_, status):
                self.service = replace(self.service, update_status=status)
            case RollBack(_, status):
                assert self.service.previous_spec is not None
                self.service = replace(
                    self.service,
                    spec=self.service.previous_spec,
                    spec_version=self.service.previous_spec_version,
                    previous_spec=None,
                    update_status=status,
                )
            case DeleteService():
                self.service = None


def end_task(world: World, state: TaskState = TaskState.FAILED) -> Task:
    """End one running task, and return it."""
    task = world.running()[0]
    world.set_state(task.id, state)
    return task

"""Reloads in the leader's loops: batches, failures, rollouts, jobs and faults."""

from __future__ import annotations

from collections.abc import AsyncIterator
from typing import Any

import pytest
from msgspec.structs import replace

from manager.orchestrator.core.reload_progress import (
    get_reload_number,
    is_reloading,
    list_notified_ids,
)
from manager.secrets.core.usage import list_uses
from manager.secrets.kinds import SECRET
from manager.secrets.operations import create_object
from manager.secrets.rotate import plan_rotation
from manager.state.objects.task import Task
from manager.state.queries.secret_versions import list_versions
from manager.tasks.queries import list_tasks
from manager.tasks.render import to_api
from skep.api.filters import Filters
from skep.api.labels.table.secrets import CHANGE_MODE
from skep.api.types.cluster.assignments import AssignedSecret
from skep.api.types.deploys.contents import PlannedUpdate, UpdateAction
from skep.api.types.nodes import NodeState
from skep.api.types.secrets import FileTarget, SecretReference, SecretSpec
from skep.api.types.services import ServiceMode, UpdateConfig, UpdateState
from skep.api.types.tasks import NODE_RESTARTED, UNHEALTHY, ReloadStatus, TaskState, TaskStatus
from tests.fakes.service_cluster import ServiceCluster, service_cluster
from tests.unit.manager.orchestrator.core.world import GLOBAL, job, replicas
from tests.unit.manager.secrets.harness import (
    CANARY,
    change_container,
    roll_back,
    rotate,
    wait_for_pause,
    with_secret,
)

SECOND_NS = 10**9
THREE = replicas(3)


class Harness:
    """The service `web`, which reloads the secret `key`. Its first value is `one`."""

    def __init__(self, cluster: ServiceCluster) -> None:
        self.cluster = cluster
        self.service_id = ""
        self.first_ids: list[str] = []

    async def start(
        self, mode: ServiceMode = THREE, labels: dict[str, str] | None = None, **update: Any
    ) -> None:
        secret_id = await self.create_secret("key", b"one")
        spec = replace(
            with_secret(secret_id),
            Mode=mode,
            Labels={CHANGE_MODE.name: "signal", **(labels or {})},
            UpdateConfig=UpdateConfig(**{"Parallelism": 1, **update}) if update else None,
        )
        self.service_id = await self.cluster.create(spec)
        await self.cluster.settle(lambda: len(self.tasks) == 3)
        self.first_ids = self.ids

    async def create_secret(self, name: str, data: bytes) -> str:
        spec = SecretSpec(Name=name, Data=data)
        return (await create_object(self.cluster.cluster.env, SECRET, spec)).ID

    @property
    def tasks(self) -> list[Task]:
        """The running tasks, by slot or node."""
        tasks = self.cluster.tasks(self.service_id)
        running = [
            task
            for task in tasks
            if task.status.State is TaskState.RUNNING and task.desired_state <= TaskState.COMPLETE
        ]
        return sorted(running, key=lambda task: (task.slot, task.node_id))

    @property
    def ids(self) -> list[str]:
        return [task.id for task in self.tasks]

    @property
    def values(self) -> list[bytes]:
        """The value that each running task was told of."""
        secrets = self.cluster.store.view().secrets
        return [secrets.require(list_notified_ids(task)[0]).spec.Data for task in self.tasks]

    @property
    def numbers(self) -> list[int]:
        return [get_reload_number(task) for task in self.tasks]

    @property
    def message(self) -> str:
        return self.cluster.service(self.service_id).update_status.Message

    def hold_reloads(self) -> None:
        for agent in self.cluster.agents.values():
            agent.holds_reloads = True

    async def release_reloads(self) -> None:
        for agent in self.cluster.agents.values():
            agent.holds_reloads = False
            await agent.work()

    async def rotate_until(self, data: bytes, numbers: list[int]) -> None:
        """Rotate the secret, and wait for these reloads, which the agents do not answer."""
        self.hold_reloads()
        await rotate(self.cluster, data)
        await self.cluster.settle(lambda: self.numbers == numbers)

    async def report(
        self, task: Task, state: TaskState = TaskState.RUNNING, error: str = "", **reload: Any
    ) -> None:
        agent = self.cluster.agents[task.node_id]
        agent.states[task.id] = state
        result = ReloadStatus(Number=get_reload_number(task), **reload)
        status = TaskStatus(State=state, Err=error, Reload=result)
        await self.cluster.dispatch.report(agent.node_id, agent.session_id, [(task.id, status)])

    async def wait_for(self, state: UpdateState) -> None:
        def has_state() -> bool:
            status = self.cluster.service(self.service_id).update_status
            return status is not None and status.State == state

        await self.cluster.settle(has_state)

    async def run_for(self, seconds: float) -> None:
        end_ns = self.cluster.now_ns() + seconds * SECOND_NS
        await self.cluster.settle(lambda: self.cluster.now_ns() >= end_ns)


@pytest.fixture
async def web() -> AsyncIterator[Harness]:
    async with service_cluster(workers=3) as cluster:
        yield Harness(cluster)


@pytest.mark.parametrize("mode", [THREE, GLOBAL])
@pytest.mark.parametrize("labels", [{}, {CHANGE_MODE.name: "none"}, CANARY])
async def test_rotation_and_rollback_keep_the_tasks(
    web: Harness, mode: ServiceMode, labels: dict[str, str]
) -> None:
    await web.start(mode, labels)

    await rotate(web.cluster, b"two")
    await web.wait_for(UpdateState.COMPLETED)
    assert (web.ids, web.values) == (web.first_ids, [b"two"] * 3)
    assert web.service_id not in web.cluster.store.view().rollouts

    await roll_back(web.cluster, web.service_id)
    await web.wait_for(UpdateState.ROLLBACK_COMPLETED)
    assert (web.ids, web.values) == (web.first_ids, [b"one"] * 3)


async def test_next_batch_waits_for_health_and_delay(web: Harness) -> None:
    await web.start(Delay=3 * SECOND_NS)
    await web.rotate_until(b"two", [1, 0, 0])
    assert web.values == [b"one"] * 3

    await web.report(web.tasks[0])
    await web.run_for(4)
    assert (web.numbers, web.values) == ([1, 0, 0], [b"two", b"one", b"one"])

    await web.report(web.tasks[0], IsHealthy=True)
    await web.cluster.settle(lambda: web.numbers == [1, 1, 0])
    first, second, _ = web.tasks
    assert second.reload.requested_ns >= first.reload.healthy_ns + 3 * SECOND_NS


async def test_clients_see_a_reload_that_has_no_result_yet(web: Harness) -> None:
    await web.start()
    await web.rotate_until(b"two", [1, 0, 0])

    def list_used_versions() -> list[int]:
        view = web.cluster.store.view()
        versions = list_versions(view.secrets, "key")
        return [use.Version for use in list_uses(view, versions, {}) if use.Task]

    assert list_used_versions() == [1, 1, 1]
    await web.report(web.tasks[0])
    assert list_used_versions() == [2, 1, 1]
    filters = Filters({"service": ("web",), "_up-to-date": ("true",)})
    (task,) = (await list_tasks(web.cluster.cluster.env, filters)).items
    assert (task.ID, task.Status.State) == (web.first_ids[0], TaskState.STARTING)


@pytest.mark.parametrize(
    ("labels", "action"),
    [
        (CANARY, UpdateAction.SIGNAL),
        ({CHANGE_MODE.name: "none"}, UpdateAction.SWITCH),
        ({"skep.secrets.env.KEY": "key"}, UpdateAction.RESTART),
    ],
)
async def test_dry_run_tells_whether_tasks_stay(
    web: Harness, labels: dict[str, str], action: UpdateAction
) -> None:
    await web.start(labels=labels)

    plan = await plan_rotation(web.cluster.cluster.env, SECRET, "key", b"two")

    assert plan.Updates == [PlannedUpdate(Service="web", Action=action, Tasks=3)]


async def test_node_has_only_the_versions_of_its_tasks(web: Harness) -> None:
    await web.start(GLOBAL)

    await web.rotate_until(b"two", [1, 0, 0])

    def list_values() -> list[list[bytes]]:
        return [
            [item.Data for item in agent.assigned.values() if isinstance(item, AssignedSecret)]
            for agent in web.cluster.agents.values()
        ]

    await web.cluster.settle(lambda: list_values() == [[b"two"], [b"one"], [b"one"]])


@pytest.mark.parametrize(
    ("report", "reason"),
    [
        ({"state": TaskState.FAILED, "error": "exit 1"}, "exit 1"),
        ({"error": UNHEALTHY}, UNHEALTHY),
        ({"Err": "bad template"}, "cannot switch to the new secrets and configs: bad template"),
    ],
)
async def test_failure_pauses_after_the_first_batch(
    web: Harness, report: dict[str, Any], reason: str
) -> None:
    await web.start()
    await web.rotate_until(b"bad", [1, 0, 0])
    first = web.tasks[0]

    await web.report(first, **report)

    await web.wait_for(UpdateState.PAUSED)
    assert web.message.endswith(f"{first.id}: {reason}")
    view = web.cluster.store.view()
    assert to_api(view.tasks.require(first.id), view).Status.Err == reason
    await web.run_for(6)
    assert (web.ids[1:], web.numbers[1:]) == (web.first_ids[1:], [0, 0])


async def test_failure_within_the_monitor_rolls_back_in_place(web: Harness) -> None:
    await web.start(FailureAction="rollback", Monitor=60 * SECOND_NS)
    await web.rotate_until(b"bad", [1, 0, 0])
    await web.report(web.tasks[0], IsHealthy=True)
    await web.cluster.settle(lambda: web.numbers == [1, 1, 0])
    await web.report(web.tasks[1])

    await web.report(web.tasks[0], TaskState.FAILED, IsHealthy=True)
    await web.wait_for(UpdateState.ROLLBACK_STARTED)
    await web.release_reloads()

    await web.wait_for(UpdateState.ROLLBACK_COMPLETED)
    assert web.values == [b"one"] * 3
    assert (web.ids[1:], web.numbers) == (web.first_ids[1:], [0, 2, 0])


async def test_task_that_cannot_switch_is_replaced_if_the_update_continues(web: Harness) -> None:
    await web.start(FailureAction="continue")
    await web.rotate_until(b"two", [1, 0, 0])

    await web.report(web.tasks[0], Err="no directory")
    await web.cluster.settle(lambda: web.first_ids[0] not in web.ids)
    await web.release_reloads()

    await web.wait_for(UpdateState.COMPLETED)
    assert (web.ids[1:], web.values) == (web.first_ids[1:], [b"two"] * 3)


async def test_task_that_died_in_a_reboot_is_no_failure(web: Harness) -> None:
    await web.start()
    await web.rotate_until(b"two", [1, 0, 0])

    await web.report(web.tasks[0], TaskState.FAILED, NODE_RESTARTED)
    await web.release_reloads()

    await web.wait_for(UpdateState.COMPLETED)
    await web.cluster.settle(lambda: web.values == [b"two"] * 3)
    assert web.ids[1:] == web.first_ids[1:]


async def test_second_rotation_and_new_leader_take_over(web: Harness) -> None:
    await web.start()
    await web.rotate_until(b"two", [1, 0, 0])
    late = web.tasks[0]
    await web.rotate_until(b"three", [2, 0, 0])

    await web.report(late, IsHealthy=True)
    assert is_reloading(web.tasks[0])
    await web.cluster.depose()
    web.cluster.lead()
    await web.release_reloads()

    await web.wait_for(UpdateState.COMPLETED)
    assert (web.ids, web.values, web.numbers) == (web.first_ids, [b"three"] * 3, [2, 1, 1])


async def test_other_secret_at_the_same_target_is_a_reload(web: Harness) -> None:
    await web.start()
    secret_id = await web.create_secret("other", b"two")
    reference = SecretReference(SecretID=secret_id, SecretName="other", File=FileTarget(Name="key"))

    await change_container(web.cluster, web.service_id, Secrets=[reference])

    await web.wait_for(UpdateState.COMPLETED)
    assert (web.ids, web.values) == (web.first_ids, [b"two"] * 3)


async def test_secret_variable_replaces_the_tasks(web: Harness) -> None:
    await web.start(labels={"skep.secrets.env.KEY": "key"})

    await rotate(web.cluster, b"two")

    await web.wait_for(UpdateState.COMPLETED)
    assert (set(web.ids) & set(web.first_ids), web.values) == (set(), [b"two"] * 3)


async def test_starting_task_is_replaced(web: Harness) -> None:
    await web.start()
    for agent in web.cluster.agents.values():
        agent.outcome = lambda task: (
            TaskState.STARTING if task.Slot == 4 and not is_rotated else TaskState.RUNNING
        )
    is_rotated = False
    spec = web.cluster.service(web.service_id).spec
    await web.cluster.change(web.service_id, replace(spec, Mode=replicas(4)))

    def find_starting() -> list[str]:
        tasks = web.cluster.tasks(web.service_id)
        return [task.id for task in tasks if task.status.State is TaskState.STARTING]

    await web.cluster.settle(lambda: bool(find_starting()))
    (starting_id,) = find_starting()
    is_rotated = True

    await rotate(web.cluster, b"two")

    await web.wait_for(UpdateState.COMPLETED)
    assert (web.ids[:3], web.values) == (web.first_ids, [b"two"] * 4)
    assert starting_id not in web.ids


async def test_update_goes_on_without_a_down_node_which_catches_up(web: Harness) -> None:
    await web.start(GLOBAL)
    await web.rotate_until(b"two", [1, 0, 0])
    lost = web.cluster.agents["w1"]
    await lost.disconnect()

    await web.cluster.cluster.change_node(
        "w1", lambda node: replace(node, status=replace(node.status, State=NodeState.DOWN))
    )
    for agent in web.cluster.agents.values():
        agent.holds_reloads = agent is lost
    await web.wait_for(UpdateState.COMPLETED)
    assert web.values == [b"one", b"two", b"two"]

    lost.holds_reloads = False
    await lost.connect()
    await web.cluster.settle(lambda: web.values == [b"two"] * 3)
    assert web.ids == web.first_ids


@pytest.mark.parametrize("mode", [THREE, GLOBAL])
async def test_rotation_during_a_canary_reloads_both_sides(web: Harness, mode: ServiceMode) -> None:
    await web.start(mode, CANARY | {"skep.rollout.steps": "30:pause,100"})
    await change_container(web.cluster, web.service_id, Image="b")
    await wait_for_pause(web.cluster, web.service_id)
    ids = web.ids

    await rotate(web.cluster, b"two")

    await web.cluster.settle(lambda: web.values == [b"two"] * len(ids))
    assert web.ids == ids
    assert [task.spec.ContainerSpec.Image for task in web.tasks].count("b") == 1


async def test_failed_reload_during_a_canary_stops_its_side(web: Harness) -> None:
    await web.start(labels=CANARY)
    await change_container(web.cluster, web.service_id, Image="b")
    await wait_for_pause(web.cluster, web.service_id)
    web.hold_reloads()
    await rotate(web.cluster, b"bad")
    await web.cluster.settle(lambda: sum(web.numbers) == 1)
    for agent in web.cluster.agents.values():
        agent.outcome = lambda task: (
            TaskState.FAILED
            if task.ID not in web.first_ids and task.Spec.ContainerSpec.Image == "a"
            else TaskState.RUNNING
        )

    failed = next(task for task in web.tasks if task.id == web.first_ids[0])
    await web.report(failed, TaskState.FAILED)

    await web.run_for(20)
    stable = [task for task in web.tasks if task.id in web.first_ids]
    assert [task.reload for task in stable] == [None, None]


async def test_running_tasks_of_a_job_reload_at_once(web: Harness) -> None:
    await web.start(job(3, 3))

    await web.rotate_until(b"two", [1, 1, 1])
    await web.release_reloads()

    await web.cluster.settle(lambda: web.values == [b"two"] * 3)
    assert web.ids == web.first_ids

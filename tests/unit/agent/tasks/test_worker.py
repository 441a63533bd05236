"""Tasks from their assignment to their end, among fakes."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import pytest
from msgspec.structs import replace
from structlog.testing import capture_logs

from agent.core.assignments import AssignmentsMessage
from agent.core.task_to_container import NodeFacts
from agent.ports.task_records import TaskRecord
from agent.tasks.worker import TaskWorker, WorkerEnv
from api.errors import Internal, NoSuchImage, SkepError
from api.types.assignments import AssignedNetwork, AssignedSecret, AssignedTask
from api.types.cluster_networks import ClusterNetwork, PortConfig
from api.types.container_spec import ContainerSpec
from api.types.overlay import OverlayUpdate
from api.types.secrets import FileTarget, SecretReference
from api.types.tasks import (
    NODE_RESTARTED,
    PORT_TIMEOUT_LABEL,
    UNHEALTHY,
    TaskSpec,
    TaskState,
    TaskStatus,
)
from tests.fakes.clock import FakeClock
from tests.fakes.dispatchers import FakeManager
from tests.fakes.executor import FakeContainer, FakeExecutor
from tests.fakes.overlay_plane import idle_overlays
from tests.fakes.task_files import FakeTaskFiles
from tests.fakes.task_logs import FakeTaskLogs
from tests.fakes.task_records import FakeTaskRecords
from tests.unit.agent.waiting import until

SPEC = TaskSpec(ContainerSpec=ContainerSpec(Image="busybox"))
TASK = AssignedTask(ID="t", ServiceName="web", Slot=1, NodeID="n", Spec=SPEC, RegistryAuth="auth")
NAME = "web.1.t"


class Bed:
    """A worker among fakes, and the manager that it tells."""

    def __init__(self, records: FakeTaskRecords | None = None) -> None:
        self.executor = FakeExecutor()
        self.files = FakeTaskFiles()
        self.records = records or FakeTaskRecords()
        self.clock = FakeClock()
        self.logs = FakeTaskLogs()
        self.manager = FakeManager()
        self.networks = idle_overlays(self.clock)
        self.worker = TaskWorker(
            WorkerEnv(
                executor=self.executor,
                files=self.files,
                records=self.records,
                logs=self.logs,
                clock=self.clock,
                random=lambda: 0.0,
                node=lambda: NodeFacts("n", "host", "linux", "x86_64"),
                networks=self.networks,
            )
        )

    @asynccontextmanager
    async def running(self, *, session: bool = True) -> AsyncIterator[None]:
        parts = [asyncio.ensure_future(self.worker.run())]
        if session:
            parts += map(asyncio.ensure_future, self.worker.session_loops(self.manager, "s"))
        try:
            yield
        finally:
            for part in parts:
                part.cancel()
            await asyncio.wait(parts)

    def assign(self, *tasks: AssignedTask, complete: bool = False) -> None:
        self.manager.pieces.put_nowait(AssignmentsMessage(items=tasks, is_complete=complete))

    async def told(self, state: TaskState, task_id: str = "t") -> TaskStatus:
        """Return the status of a task once the manager has heard that it is in this state."""

        def last() -> TaskStatus | None:
            found = [each[task_id] for each in self.manager.reports if task_id in each]
            return found[-1] if found else None

        def is_there() -> bool:
            status = last()
            return status is not None and status.State is state

        await until(is_there, f"state {state.value}, not {last()}")
        status = last()
        assert status is not None
        return status

    @property
    def container(self) -> FakeContainer:
        return self.executor.containers[NAME]


@pytest.fixture
async def bed() -> AsyncIterator[Bed]:
    """Lend a worker that runs and has a session."""
    made = Bed()
    async with made.running():
        yield made


async def test_nothing_is_told_of_tasks_that_are_not_the_managers_any_more() -> None:
    """They were restored from a backup, and would refuse all that comes with it."""
    records = FakeTaskRecords()
    kept = replace(TASK, Status=TaskStatus(State=TaskState.ASSIGNED))
    await records.put([TaskRecord(kept, kept.Status)], [])
    bed = Bed(records)
    async with bed.running():
        await until(lambda: NAME in bed.executor.containers, "it to go on")
        assert [] == bed.manager.reports

        bed.assign(replace(TASK, ID="new"), complete=True)

        await bed.told(TaskState.RUNNING, "new")
        assert not any("t" in each for each in bed.manager.reports)


async def test_a_task_is_pulled_created_started_and_told(bed: Bed) -> None:
    bed.assign(TASK)

    status = await bed.told(TaskState.RUNNING)

    assert [("busybox", "auth")] == bed.executor.pulls
    assert 1 == bed.container.started
    assert status.ContainerStatus is not None
    assert (NAME, 4711) == (status.ContainerStatus.ContainerID, status.ContainerStatus.PID)
    assert "2023-11-14T22:13:20Z" == status.Timestamp


async def test_an_end_with_success_completes_the_task(bed: Bed) -> None:
    bed.assign(TASK)
    await bed.told(TaskState.RUNNING)

    bed.container.end(0)

    status = await bed.told(TaskState.COMPLETE)
    assert ("finished", "") == (status.Message, status.Err)


async def test_an_end_with_an_error_is_told_in_the_references_words(bed: Bed) -> None:
    bed.assign(TASK)
    await bed.told(TaskState.RUNNING)

    bed.container.end(3)

    status = await bed.told(TaskState.FAILED)
    assert "task: non-zero exit (3)" == status.Err
    assert status.ContainerStatus is not None
    assert 3 == status.ContainerStatus.ExitCode


async def test_an_image_that_is_not_there_rejects_the_task(bed: Bed) -> None:
    bed.executor.pull_error = NoSuchImage("busybox")

    bed.assign(TASK)

    assert "No such image: busybox" == (await bed.told(TaskState.REJECTED)).Err


async def test_a_container_that_cannot_start_fails_the_task(bed: Bed) -> None:
    bed.executor.start_error = Internal("exec: no such file")

    bed.assign(TASK)

    told = await bed.told(TaskState.FAILED)
    assert "starting container failed: exec: no such file" == told.Err


async def test_a_removed_container_fails_the_task(bed: Bed) -> None:
    bed.assign(TASK)
    await bed.told(TaskState.RUNNING)

    bed.executor.vanish(NAME)

    assert "removed" in (await bed.told(TaskState.FAILED)).Err


@pytest.mark.parametrize(
    ("code", "state", "error"),
    [(0, TaskState.COMPLETE, ""), (3, TaskState.FAILED, "task: non-zero exit (3)")],
)
async def test_a_task_that_ends_before_its_first_probe_is_judged_by_its_exit_code(
    bed: Bed, code: int, state: TaskState, error: str
) -> None:
    """A migration that is done must not run again because its image has a health check."""
    bed.executor.probed = True
    bed.assign(TASK)
    await until(lambda: NAME in bed.executor.containers and bed.container.started, "the start")

    bed.container.end(code)

    status = await bed.told(state)
    assert error == status.Err
    assert status.ContainerStatus is not None
    assert code == status.ContainerStatus.ExitCode


async def test_a_failed_task_is_warned_of_by_its_name_and_container(bed: Bed) -> None:
    """Its id alone says nothing to an operator, and is unknown once the history moved on."""
    bed.assign(TASK)
    await bed.told(TaskState.RUNNING)
    with capture_logs() as lines:
        bed.container.end(3)
        await bed.told(TaskState.FAILED)

    (warning,) = (line for line in lines if line["event"] == "task.failed")
    assert ("warning", "web.1.t", NAME, "task: non-zero exit (3)") == (
        warning["log_level"], warning["task"], warning["container"], warning["error"]
    )  # fmt: skip


async def test_a_probed_task_runs_once_it_is_healthy(bed: Bed) -> None:
    """Updates go on only when the new task can serve."""
    bed.executor.probed = True
    bed.assign(TASK)
    await bed.told(TaskState.STARTING)

    bed.container.health.set_result(True)

    await bed.told(TaskState.RUNNING)


@pytest.mark.parametrize("after_start", [True, False])
async def test_an_unhealthy_task_is_stopped_and_fails(bed: Bed, after_start: bool) -> None:
    bed.executor.probed = True
    bed.assign(TASK)
    await bed.told(TaskState.STARTING)
    bed.container.health.set_result(after_start)
    if after_start:
        await bed.told(TaskState.RUNNING)
        bed.container.ailing.set()

    status = await bed.told(TaskState.FAILED)

    assert "task: non-zero exit (143): unhealthy container" == status.Err
    assert 1 == bed.container.stops


async def test_an_unhealthy_task_on_a_network_is_told_of_before_it_is_stopped(bed: Bed) -> None:
    """So that it gets nothing new while it ends."""
    parts = [asyncio.ensure_future(each) for each in bed.networks.session_loops(bed.manager, "s")]
    bed.manager.overlay_news.put_nowait(OverlayUpdate(is_complete=True, sequence=1))
    await until(lambda: bed.manager.confirmed == [1])
    bed.executor.probed = True
    task = replace(TASK, Networks=[AssignedNetwork(NetworkID="net", Addresses=["10.0.1.2/24"])])
    bed.manager.pieces.put_nowait(AssignmentsMessage(items=(ClusterNetwork(ID="net"), task)))
    await bed.told(TaskState.STARTING)
    bed.container.health.set_result(True)
    await bed.told(TaskState.RUNNING)

    bed.container.ailing.set()

    await bed.told(TaskState.FAILED)
    told = [each["t"] for each in bed.manager.reports if "t" in each]
    assert (TaskState.RUNNING, UNHEALTHY) == (told[-2].State, told[-2].Err)
    assert bed.container.drained_before_stop
    for part in parts:
        part.cancel()
    await asyncio.wait(parts)


async def test_a_task_that_is_not_wanted_is_stopped(bed: Bed) -> None:
    bed.assign(TASK)
    await bed.told(TaskState.RUNNING)

    bed.assign(replace(TASK, DesiredState=TaskState.SHUTDOWN))

    await bed.told(TaskState.SHUTDOWN)
    assert 1 == bed.container.stops
    assert [] == bed.executor.removed, "its logs can still be read"


async def test_a_task_on_a_network_is_drained_before_it_is_stopped(bed: Bed) -> None:
    """What nobody accepted yet would be reset."""
    network = AssignedNetwork(NetworkID="net", Addresses=["10.0.1.2/24"])
    task = replace(TASK, Networks=[network])
    bed.manager.pieces.put_nowait(AssignmentsMessage(items=(ClusterNetwork(ID="net"), task)))
    await bed.told(TaskState.RUNNING)

    bed.assign(replace(task, DesiredState=TaskState.SHUTDOWN))

    await bed.told(TaskState.SHUTDOWN)
    assert bed.container.drained_before_stop


async def test_a_pull_is_given_up_when_the_task_is_not_wanted(bed: Bed) -> None:
    bed.executor.pulling = asyncio.Event()
    bed.assign(TASK)
    await bed.told(TaskState.PREPARING)

    bed.assign(replace(TASK, DesiredState=TaskState.SHUTDOWN))

    await bed.told(TaskState.SHUTDOWN)
    assert {} == bed.executor.containers


async def test_a_held_task_starts_when_it_may(bed: Bed) -> None:
    bed.assign(replace(TASK, DesiredState=TaskState.READY))
    await bed.told(TaskState.READY)
    assert 0 == bed.container.started

    bed.assign(TASK)

    await bed.told(TaskState.RUNNING)


async def test_what_is_wanted_never_falls_back(bed: Bed) -> None:
    """A late message must not wake a task that was shut down."""
    bed.assign(TASK)
    await bed.told(TaskState.RUNNING)
    bed.assign(replace(TASK, DesiredState=TaskState.SHUTDOWN))
    bed.assign(TASK)

    await bed.told(TaskState.SHUTDOWN)


async def test_a_task_that_is_not_assigned_any_more_is_stopped_and_removed(bed: Bed) -> None:
    bed.assign(TASK)
    await bed.told(TaskState.RUNNING)
    container = bed.container

    bed.assign(complete=True)

    await until(lambda: bed.executor.removed == [NAME] and not bed.records.tasks)
    assert 1 == container.stops


async def test_a_removal_that_fails_is_tried_again(bed: Bed) -> None:
    bed.assign(TASK)
    await bed.told(TaskState.RUNNING)
    bed.executor.remove_errors = [Internal("busy"), Internal("busy")]

    bed.assign(complete=True)

    for _ in range(2):
        await until(lambda: len(bed.clock._sleepers) == 1)
        bed.clock.advance(2)
    await until(lambda: bed.executor.removed == [NAME])


async def test_tasks_go_on_over_a_restart_without_managers() -> None:
    """Their containers run on; nothing is started twice."""
    before = Bed()
    async with before.running():
        before.assign(TASK)
        await before.told(TaskState.RUNNING)
    after = Bed(before.records)
    after.executor.containers = before.executor.containers

    async with after.running(session=False):
        await until(lambda: len(after.worker._driving) == 1)
        after.container.end(0)
        await until(lambda: after.records.tasks["t"].status.State is TaskState.COMPLETE)

    assert 1 == after.container.started


async def test_container_that_ended_while_the_daemon_was_down_is_reported_so() -> None:
    before = Bed()
    async with before.running():
        before.assign(TASK)
        await before.told(TaskState.RUNNING)
        await until(lambda: before.records.tasks["t"].status.State is TaskState.RUNNING)
    before.container.end(137)
    after = Bed(before.records)
    after.executor.containers = before.executor.containers

    async with after.running(session=False):
        await until(lambda: after.records.tasks["t"].status.State is TaskState.FAILED)

    assert after.records.tasks["t"].status.Err == f"task: non-zero exit (137): {NODE_RESTARTED}"


async def test_new_task_of_a_rollout_is_starting_until_it_listens(bed: Bed) -> None:
    ports = [PortConfig(TargetPort=80, Protocol="tcp"), PortConfig(TargetPort=53, Protocol="udp")]
    bed.assign(replace(TASK, ServiceLabels={PORT_TIMEOUT_LABEL: "30s"}, Ports=ports))
    await bed.told(TaskState.STARTING)
    await until(lambda: bed.container.awaited_ports == ({80}, 30))

    bed.container.listens.set()

    await bed.told(TaskState.RUNNING)


async def test_http_task_is_starting_until_it_listens_on_its_http_port(bed: Bed) -> None:
    ports = [PortConfig(TargetPort=9000, Protocol="tcp")]
    bed.assign(replace(TASK, ServiceLabels={"skep.http.port": '"8080"'}, Ports=ports))
    await bed.told(TaskState.STARTING)
    await until(lambda: bed.container.awaited_ports == ({8080}, 30))

    bed.container.listens.set()

    await bed.told(TaskState.RUNNING)


async def test_networks_of_former_tasks_are_forgotten_at_a_restart() -> None:
    bed = Bed()
    task = replace(TASK, Networks=[AssignedNetwork(NetworkID="used", Addresses=["10.0.1.2/24"])])
    record = TaskRecord(task, TaskStatus(State=TaskState.ASSIGNED))
    await bed.records.put([record], [ClusterNetwork(ID="used"), ClusterNetwork(ID="former")])

    async with bed.running(session=False):
        await until(lambda: NAME in bed.executor.containers)

    assert ["used"] == list(bed.records.networks)


async def test_what_ended_without_managers_is_told_when_they_are_back() -> None:
    records = FakeTaskRecords()
    records.tasks["t"] = TaskRecord(TASK, TaskStatus(State=TaskState.FAILED, Err="gone"))
    bed = Bed(records)

    async with bed.running():
        bed.assign(replace(TASK, Status=TaskStatus(State=TaskState.RUNNING)), complete=True)

        assert "gone" == (await bed.told(TaskState.FAILED)).Err


async def test_tasks_of_another_life_of_this_node_are_forgotten() -> None:
    records = FakeTaskRecords()
    records.tasks["t"] = TaskRecord(replace(TASK, NodeID="old"), TaskStatus())
    bed = Bed(records)

    async with bed.running(session=False):
        await until(lambda: not records.tasks)

    assert [] == bed.executor.pulls


async def test_a_task_that_the_node_has_forgotten_is_not_begun_again() -> None:
    """A second run of what the managers saw running may do harm."""
    bed = Bed()

    async with bed.running():
        bed.assign(replace(TASK, Status=TaskStatus(State=TaskState.RUNNING)))

        assert "removed" in (await bed.told(TaskState.FAILED)).Err
    assert {} == bed.executor.containers


def with_secret() -> AssignedTask:
    reference = SecretReference(File=FileTarget(Name="pw"), SecretID="s", SecretName="pw")
    spec = ContainerSpec(Image="busybox", Secrets=[reference])
    return replace(TASK, Spec=TaskSpec(ContainerSpec=spec))


async def test_secrets_are_laid_down_before_the_start_and_taken_away_after_the_end(
    bed: Bed,
) -> None:
    secret = AssignedSecret(ID="s", Name="pw", Data=b"x")
    bed.manager.pieces.put_nowait(AssignmentsMessage(items=(secret, with_secret())))
    await bed.told(TaskState.RUNNING)
    assert ["/run/secrets/pw"] == [each.target for each in bed.container.files]
    assert [b"x"] == [each.content for each in bed.files.placed["t"]]

    bed.assign(replace(with_secret(), DesiredState=TaskState.SHUTDOWN))

    await bed.told(TaskState.SHUTDOWN)
    assert {} == bed.files.placed


@pytest.mark.parametrize(("code", "state"), [(0, TaskState.COMPLETE), (1, TaskState.FAILED)])
async def test_secrets_are_deleted_when_a_task_ends_by_itself(
    bed: Bed, code: int, state: TaskState
) -> None:
    secret = AssignedSecret(ID="s", Name="pw", Data=b"x")
    bed.manager.pieces.put_nowait(AssignmentsMessage(items=(secret, with_secret())))
    await bed.told(TaskState.RUNNING)

    bed.container.end(code)

    await bed.told(state)
    assert bed.files.placed == {}


async def test_task_recreates_a_network_that_the_node_dropped_after_its_last_task(bed: Bed) -> None:
    task = replace(TASK, Networks=[AssignedNetwork(NetworkID="net", Addresses=["10.0.1.2/24"])])
    bed.manager.pieces.put_nowait(AssignmentsMessage(items=(ClusterNetwork(ID="net"), task)))
    await bed.told(TaskState.RUNNING)
    bed.container.end(0)
    await bed.told(TaskState.COMPLETE)
    plane = bed.networks._plane
    await plane.drop("net")

    bed.assign(replace(task, ID="next"))

    await bed.told(TaskState.RUNNING, "next")
    assert plane.network_ids() == {"net"}


async def test_a_secret_that_did_not_come_rejects_the_task(bed: Bed) -> None:
    bed.assign(with_secret())

    assert "secret pw not found" == (await bed.told(TaskState.REJECTED)).Err


async def test_neither_secrets_nor_credentials_are_kept(bed: Bed) -> None:
    bed.assign(TASK)
    await bed.told(TaskState.RUNNING)

    assert "" == bed.records.tasks["t"].task.RegistryAuth


async def test_statuses_that_come_while_the_manager_is_slow_are_told_together(bed: Bed) -> None:
    bed.manager.may_report.clear()
    bed.assign(*(replace(TASK, ID=str(each)) for each in range(50)))
    await until(
        lambda: len([each for each in bed.executor.containers.values() if each.started]) == 50
    )
    for _ in range(20):
        await asyncio.sleep(0)

    bed.manager.may_report.set()

    await bed.told(TaskState.RUNNING, "49")
    assert len(bed.manager.reports) < 5


async def test_a_report_that_fails_is_told_to_the_next_manager() -> None:
    bed = Bed()
    bed.manager.report_error = Internal("gone")
    async with bed.running(session=False):
        bed.assign(TASK)
        with pytest.raises(SkepError, match="gone"):
            await asyncio.gather(*bed.worker.session_loops(bed.manager, "s"))
        bed.manager = FakeManager()
        bed.assign(TASK, complete=True)
        parts = [
            asyncio.ensure_future(each) for each in bed.worker.session_loops(bed.manager, "s2")
        ]

        await bed.told(TaskState.RUNNING)

        for part in parts:
            part.cancel()
        await asyncio.wait(parts)


async def test_a_full_disk_does_not_stop_tasks(bed: Bed) -> None:
    bed.assign(TASK)
    await bed.told(TaskState.RUNNING)
    bed.records.error = Internal("disk full")

    bed.container.end(0)

    await bed.told(TaskState.COMPLETE)


async def test_a_spec_that_makes_no_sense_rejects_its_task_alone(bed: Bed) -> None:
    bad = replace(TASK, ID="bad", Spec=TaskSpec(Runtime="plugin"))

    bed.assign(bad, TASK)

    assert "runtime" in (await bed.told(TaskState.REJECTED, "bad")).Err
    await bed.told(TaskState.RUNNING)


async def test_a_task_whose_session_broke_before_it_was_kept_runs_by_the_next() -> None:
    """The leader was lost at that moment; the next one brings the same list."""
    bed = Bed()
    async with bed.running(session=False):
        bed.records.may_write.clear()
        bed.assign(TASK, complete=True)
        parts = [
            asyncio.ensure_future(each) for each in bed.worker.session_loops(bed.manager, "s1")
        ]
        await until(lambda: "t" in bed.worker._runners)
        for part in parts:
            part.cancel()
        await asyncio.wait(parts)
        bed.records.may_write.set()

        bed.assign(TASK, complete=True)
        parts = [
            asyncio.ensure_future(each) for each in bed.worker.session_loops(bed.manager, "s2")
        ]

        await bed.told(TaskState.RUNNING)
        assert "t" in bed.records.tasks
        for part in parts:
            part.cancel()
        await asyncio.wait(parts)


async def test_a_task_that_cannot_be_kept_is_rejected_and_the_node_gets_no_others() -> None:
    bed = Bed()
    async with bed.running():
        bed.assign(TASK)
        await bed.told(TaskState.RUNNING)
        bed.records.error = Internal("no space left on device: /data")

        bed.assign(replace(TASK, DesiredState=TaskState.SHUTDOWN), replace(TASK, ID="new"))

        assert "no space left on device: /data" in (await bed.told(TaskState.REJECTED, "new")).Err
        await bed.told(TaskState.SHUTDOWN)
        await until(lambda: bed.manager.pauses == ["s"])
        assert "this node takes no new tasks: no space left" in bed.worker.problem


async def test_a_node_is_ready_again_when_its_disk_takes_tasks() -> None:
    """By a new session: the managers take a node as ready when it registers."""
    bed = Bed()
    async with bed.running(session=False):
        bed.records.error = Internal("full")
        parts = [asyncio.ensure_future(each) for each in bed.worker.session_loops(bed.manager, "s")]
        bed.assign(TASK)
        await until(lambda: bed.manager.pauses == ["s"])

        bed.records.error = None
        bed.clock.advance(10)

        await until(lambda: any(each.done() for each in parts))
        assert "" == bed.worker.problem
        for part in parts:
            part.cancel()
        await asyncio.wait(parts)

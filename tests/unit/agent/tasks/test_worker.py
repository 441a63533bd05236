"""The life cycle of tasks, from their assignment to their removal."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator

import pytest
from msgspec.structs import replace
from structlog.testing import capture_logs

from agent.executor.core.assignments import AssignmentsMessage
from agent.executor.interface import ExitStatus
from agent.executor.task_storage import TaskRecord
from skep.api.errors import Internal, NoSpaceLeft, NoSuchImage, SkepError
from skep.api.types.cluster.assignments import AssignedNetwork, AssignedSecret, AssignedTask
from skep.api.types.cluster_networks import ClusterNetwork, PortConfig, PublishMode
from skep.api.types.container_spec import ContainerSpec
from skep.api.types.data.claims import CLAIMED_VOLUMES_LABEL
from skep.api.types.networking.overlay import OverlayUpdate
from skep.api.types.secrets import FileTarget, SecretReference
from skep.api.types.tasks import (
    NODE_RESTARTED,
    UNHEALTHY,
    TaskSpec,
    TaskState,
    TaskStatus,
)
from tests.fakes.dispatchers import FakeManager
from tests.fakes.link import start_loops
from tests.fakes.task_records import FakeTaskRecords
from tests.support.waiting import step_until
from tests.unit.agent.tasks.harness import NAME, TASK, WorkerHarness


@pytest.fixture
async def harness() -> AsyncIterator[WorkerHarness]:
    """Yield a running worker that has a session."""
    harness = WorkerHarness()
    async with harness.running():
        yield harness


async def test_unassigned_stored_tasks_are_not_reported() -> None:
    """Managers that were restored from a backup would refuse the whole batch."""
    records = FakeTaskRecords()
    stored = replace(TASK, Status=TaskStatus(State=TaskState.ASSIGNED))
    await records.put([TaskRecord(stored, stored.Status)], [])
    harness = WorkerHarness(records)
    async with harness.running():
        await step_until(lambda: NAME in harness.executor.containers, "the stored task to resume")
        assert harness.manager.reports == []

        harness.assign(replace(TASK, ID="new"), complete=True)

        await harness.reported(TaskState.RUNNING, "new")
        assert not any("t" in batch for batch in harness.manager.reports)


async def test_task_is_pulled_created_started_and_reported(harness: WorkerHarness) -> None:
    harness.assign(TASK)

    status = await harness.reported(TaskState.RUNNING)

    assert harness.executor.pulls == [("busybox", "auth")]
    assert harness.container.started == 1
    assert status.ContainerStatus is not None
    assert (status.ContainerStatus.ContainerID, status.ContainerStatus.PID) == (NAME, 4711)
    assert status.Timestamp == "2023-11-14T22:13:20Z"


async def test_exit_code_zero_completes_task(harness: WorkerHarness) -> None:
    harness.assign(TASK)
    await harness.reported(TaskState.RUNNING)

    harness.container.finish(0)

    status = await harness.reported(TaskState.COMPLETE)
    assert (status.Message, status.Err) == ("finished", "")


async def test_non_zero_exit_fails_task_with_dockers_message(harness: WorkerHarness) -> None:
    harness.assign(TASK)
    await harness.reported(TaskState.RUNNING)

    harness.container.finish(3)

    status = await harness.reported(TaskState.FAILED)
    assert status.Err == "task: non-zero exit (3)"
    assert status.ContainerStatus is not None
    assert status.ContainerStatus.ExitCode == 3


async def test_missing_image_rejects_task(harness: WorkerHarness) -> None:
    harness.executor.pull_error = NoSuchImage("busybox")

    harness.assign(TASK)

    assert (await harness.reported(TaskState.REJECTED)).Err == "No such image: busybox"


async def test_a_container_that_cannot_start_fails_the_task(harness: WorkerHarness) -> None:
    harness.executor.start_error = Internal("exec: no such file")

    harness.assign(TASK)

    reported = await harness.reported(TaskState.FAILED)
    assert reported.Err == "starting container failed: exec: no such file"


async def test_a_removed_container_fails_the_task(harness: WorkerHarness) -> None:
    harness.assign(TASK)
    await harness.reported(TaskState.RUNNING)

    harness.executor.remove_externally(NAME)

    assert "removed" in (await harness.reported(TaskState.FAILED)).Err


@pytest.mark.parametrize(
    ("code", "state", "error"),
    [(0, TaskState.COMPLETE, ""), (3, TaskState.FAILED, "task: non-zero exit (3)")],
)
async def test_exit_before_first_health_check_is_judged_by_exit_code(
    harness: WorkerHarness, code: int, state: TaskState, error: str
) -> None:
    """A migration that is done must not run again because its image has a health check."""
    harness.executor.probed = True
    harness.assign(TASK)
    await step_until(
        lambda: NAME in harness.executor.containers and harness.container.started, "the start"
    )

    harness.container.finish(code)

    status = await harness.reported(state)
    assert error == status.Err
    assert status.ContainerStatus is not None
    assert code == status.ContainerStatus.ExitCode


async def test_failed_task_is_logged_with_name_and_container(harness: WorkerHarness) -> None:
    """The id alone means nothing to an operator once the task has left the history."""
    harness.assign(TASK)
    await harness.reported(TaskState.RUNNING)
    with capture_logs() as lines:
        harness.container.finish(3)
        await harness.reported(TaskState.FAILED)

    (warning,) = (line for line in lines if line["event"] == "task.failed")
    assert (
        warning["log_level"], warning["task"], warning["container"], warning["error"]
    ) == ("warning", "web.1.t", NAME, "task: non-zero exit (3)")  # fmt: skip


async def test_task_with_health_check_runs_once_healthy(harness: WorkerHarness) -> None:
    """Updates continue only when the new task can serve."""
    harness.executor.probed = True
    harness.assign(TASK)
    await harness.reported(TaskState.STARTING)

    harness.container.health.set_result(True)

    await harness.reported(TaskState.RUNNING)


@pytest.mark.parametrize("after_start", [True, False])
async def test_an_unhealthy_task_is_stopped_and_fails(
    harness: WorkerHarness, after_start: bool
) -> None:
    harness.executor.probed = True
    harness.assign(TASK)
    await harness.reported(TaskState.STARTING)
    harness.container.health.set_result(after_start)
    if after_start:
        await harness.reported(TaskState.RUNNING)
        harness.container.unhealthy.set()

    status = await harness.reported(TaskState.FAILED)

    assert status.Err == "task: non-zero exit (143): unhealthy container"
    assert harness.container.stops == 1


async def test_unhealthy_task_that_exits_with_0_fails_as_unhealthy(harness: WorkerHarness) -> None:
    harness.executor.probed, harness.executor.stop_exit_code = True, 0
    harness.assign(TASK)
    await harness.reported(TaskState.STARTING)

    harness.container.health.set_result(False)

    assert (await harness.reported(TaskState.FAILED)).Err == "task: unhealthy container"


async def test_unhealthy_task_is_reported_and_drained_before_stop(harness: WorkerHarness) -> None:
    """The task must get no new connections while it stops."""
    loops = start_loops(harness.networks.list_session_loops(harness.manager.link()))
    harness.manager.overlay_updates.put_nowait(OverlayUpdate(is_complete=True, sequence=1))
    await step_until(lambda: harness.manager.confirmed == [1])
    harness.executor.probed = True
    task = replace(TASK, Networks=[AssignedNetwork(NetworkID="net", Addresses=["10.0.1.2/24"])])
    harness.manager.assignment_messages.put_nowait(
        AssignmentsMessage(items=(ClusterNetwork(ID="net"), task))
    )
    await harness.reported(TaskState.STARTING)
    harness.container.health.set_result(True)
    await harness.reported(TaskState.RUNNING)

    harness.container.unhealthy.set()

    await harness.reported(TaskState.FAILED)
    reported = [batch["t"] for batch in harness.manager.reports if "t" in batch]
    assert (reported[-2].State, reported[-2].Err) == (TaskState.RUNNING, UNHEALTHY)
    assert harness.container.drained_before_stop
    for loop in loops:
        loop.cancel()
    await asyncio.wait(loops)


async def test_desired_shutdown_stops_container(harness: WorkerHarness) -> None:
    harness.assign(TASK)
    await harness.reported(TaskState.RUNNING)

    harness.assign(replace(TASK, DesiredState=TaskState.SHUTDOWN))

    await harness.reported(TaskState.SHUTDOWN)
    assert harness.container.stops == 1
    assert harness.executor.removed == [], "its logs can still be read"


async def test_a_task_on_a_network_is_drained_before_it_is_stopped(harness: WorkerHarness) -> None:
    """Connections that are not accepted yet would be reset."""
    network = AssignedNetwork(NetworkID="net", Addresses=["10.0.1.2/24"])
    task = replace(TASK, Networks=[network])
    harness.manager.assignment_messages.put_nowait(
        AssignmentsMessage(items=(ClusterNetwork(ID="net"), task))
    )
    await harness.reported(TaskState.RUNNING)

    harness.assign(replace(task, DesiredState=TaskState.SHUTDOWN))

    await harness.reported(TaskState.SHUTDOWN)
    assert harness.container.drained_before_stop


@pytest.mark.parametrize(
    ("task", "grace_s"),
    [
        (replace(TASK, Ports=[PortConfig(TargetPort=80, PublishMode=PublishMode.HOST)]), 0.1),
        (replace(TASK, ServiceLabels={"skep.stop-delay": "5s"}), 0),
        (TASK, None),
    ],
    ids=["host port", "stop delay", "no clients"],
)
async def test_task_without_a_network_is_drained_if_clients_reach_it_directly(
    harness: WorkerHarness, task: AssignedTask, grace_s: float | None
) -> None:
    """A client that has just looked the task up would be refused or reset."""
    harness.assign(task)
    await harness.reported(TaskState.RUNNING)

    harness.assign(replace(task, DesiredState=TaskState.SHUTDOWN))

    await harness.reported(TaskState.SHUTDOWN)
    assert harness.container.drained_before_stop == (grace_s is not None)
    assert harness.container.drain_grace_s == grace_s


async def test_desired_shutdown_cancels_pull(harness: WorkerHarness) -> None:
    harness.executor.pulling = asyncio.Event()
    harness.assign(TASK)
    await harness.reported(TaskState.PREPARING)

    harness.assign(replace(TASK, DesiredState=TaskState.SHUTDOWN))

    await harness.reported(TaskState.SHUTDOWN)
    assert harness.executor.containers == {}


async def test_task_waits_in_ready_until_desired_running(harness: WorkerHarness) -> None:
    harness.assign(replace(TASK, DesiredState=TaskState.READY))
    await harness.reported(TaskState.READY)
    assert harness.container.started == 0

    harness.assign(TASK)

    await harness.reported(TaskState.RUNNING)


async def test_waiting_task_without_record_runs_without_its_wait_reason(
    harness: WorkerHarness,
) -> None:
    status = TaskStatus(State=TaskState.PREPARING, Err="waits for Vault")

    harness.assign(replace(TASK, Status=status))

    assert (await harness.reported(TaskState.RUNNING)).Err == ""


async def test_desired_state_never_moves_backwards(harness: WorkerHarness) -> None:
    """A late message must not wake a task that was shut down."""
    harness.assign(TASK)
    await harness.reported(TaskState.RUNNING)
    harness.assign(replace(TASK, DesiredState=TaskState.SHUTDOWN))
    harness.assign(TASK)

    await harness.reported(TaskState.SHUTDOWN)


async def test_unassigned_task_is_stopped_and_removed(harness: WorkerHarness) -> None:
    harness.assign(TASK)
    await harness.reported(TaskState.RUNNING)
    container = harness.container

    harness.assign(complete=True)

    await step_until(lambda: harness.executor.removed == [NAME] and not harness.records.tasks)
    assert container.stops == 1


async def test_failed_removal_is_retried(harness: WorkerHarness) -> None:
    harness.assign(TASK)
    await harness.reported(TaskState.RUNNING)
    harness.executor.remove_errors = [Internal("busy"), Internal("busy")]

    harness.assign(complete=True)

    for errors_left in (1, 0):
        await step_until(lambda n=errors_left: len(harness.executor.remove_errors) == n)
        harness.clock.advance(2)
    await step_until(lambda: harness.executor.removed == [NAME])


async def test_tasks_survive_restart_without_managers() -> None:
    """Their containers keep running; nothing is started twice."""
    before = WorkerHarness()
    async with before.running():
        before.assign(TASK)
        await before.reported(TaskState.RUNNING)
    after = WorkerHarness(before.records)
    after.executor.containers = before.executor.containers

    async with after.running(session=False):
        await step_until(lambda: len(after.worker._runner_tasks) == 1)
        after.container.finish(0)
        await step_until(lambda: after.records.tasks["t"].status.State is TaskState.COMPLETE)

    assert after.container.started == 1


@pytest.mark.parametrize("is_complete", [True, False])
async def test_task_that_the_managers_have_forgotten_leaves_its_anonymous_volumes(
    harness: WorkerHarness, is_complete: bool
) -> None:
    harness.assign(TASK)
    await harness.reported(TaskState.RUNNING)

    message = AssignmentsMessage(removed=((AssignedTask, "t"),), is_complete=is_complete)
    await harness.worker.apply_assignments([message])

    await step_until(lambda: harness.executor.removed == [NAME])
    assert harness.executor.removed_without_volumes == [NAME] * is_complete


async def test_files_of_tasks_without_a_record_stay_until_the_managers_answer() -> None:
    harness = WorkerHarness()
    harness.files.placed |= {"t": [], "ended": []}

    async with harness.running():
        await step_until(harness.worker._restored.is_set)
        assert harness.files.placed.keys() == {"t", "ended"}
        harness.assign(replace(TASK, Status=TaskStatus(State=TaskState.RUNNING)), complete=True)

        await step_until(lambda: "ended" not in harness.files.placed)


async def test_exit_while_daemon_was_down_is_reported() -> None:
    before = WorkerHarness()
    async with before.running():
        before.assign(TASK)
        await before.reported(TaskState.RUNNING)
        await step_until(lambda: before.records.tasks["t"].status.State is TaskState.RUNNING)
    before.container.finish(137)
    after = WorkerHarness(before.records)
    after.executor.containers = before.executor.containers

    async with after.running(session=False):
        await step_until(lambda: after.records.tasks["t"].status.State is TaskState.FAILED)

    assert after.records.tasks["t"].status.Err == f"task: non-zero exit (137): {NODE_RESTARTED}"


@pytest.mark.parametrize(
    ("error", "state"), [("", TaskState.COMPLETE), ("stopped with the daemon", TaskState.FAILED)]
)
async def test_task_that_may_exit_fails_if_a_shutdown_stopped_it(
    error: str, state: TaskState
) -> None:
    before = WorkerHarness()
    async with before.running():
        before.assign(replace(TASK, ServiceLabels={"skep.may-exit": "auto"}))
        await before.reported(TaskState.RUNNING)
        await step_until(lambda: before.records.tasks["t"].status.State is TaskState.RUNNING)
    before.container.finish(0, error)
    after = WorkerHarness(before.records)
    after.executor.containers = before.executor.containers

    async with after.running(session=False):
        await step_until(lambda: after.records.tasks["t"].status.State > TaskState.RUNNING)

    assert after.records.tasks["t"].status.State is state


@pytest.mark.parametrize(
    ("labels", "state"), [({"skep.may-exit": "auto"}, TaskState.FAILED), ({}, TaskState.COMPLETE)]
)
async def test_task_that_may_exit_fails_if_a_user_stopped_it(
    harness: WorkerHarness, labels: dict[str, str], state: TaskState
) -> None:
    harness.assign(replace(TASK, ServiceLabels=labels))
    await harness.reported(TaskState.RUNNING)

    harness.container.exit.set_result(ExitStatus(0, was_interrupted=True))

    await step_until(lambda: harness.records.tasks["t"].status.State > TaskState.RUNNING)
    assert harness.records.tasks["t"].status.State is state


async def test_networks_of_former_tasks_are_forgotten_at_a_restart() -> None:
    harness = WorkerHarness()
    task = replace(TASK, Networks=[AssignedNetwork(NetworkID="used", Addresses=["10.0.1.2/24"])])
    record = TaskRecord(task, TaskStatus(State=TaskState.ASSIGNED))
    await harness.records.put([record], [ClusterNetwork(ID="used"), ClusterNetwork(ID="former")])

    async with harness.running(session=False):
        await step_until(lambda: NAME in harness.executor.containers)

    assert list(harness.records.networks) == ["used"]


@pytest.mark.parametrize(
    ("desired", "reached", "starts"),
    [(TaskState.RUNNING, TaskState.RUNNING, 1), (TaskState.SHUTDOWN, TaskState.SHUTDOWN, 0)],
)
async def test_task_with_claimed_data_starts_after_a_restart_only_if_the_managers_confirm_it(
    desired, reached, starts
) -> None:
    claimed = replace(TASK, ServiceLabels={CLAIMED_VOLUMES_LABEL: ""})
    other, harness = replace(TASK, ID="other"), WorkerHarness()
    status = TaskStatus(State=TaskState.ASSIGNED)
    await harness.records.put([TaskRecord(claimed, status), TaskRecord(other, status)], [])

    async with harness.running():
        await step_until(lambda: harness.records.tasks["other"].status.State is TaskState.RUNNING)
        assert NAME not in harness.executor.containers
        harness.assign(replace(claimed, DesiredState=desired), complete=True)
        await harness.reported(reached)

    assert (NAME in harness.executor.containers and harness.container.started) == starts


async def test_status_from_outage_is_reported_on_reconnect() -> None:
    records = FakeTaskRecords()
    records.tasks["t"] = TaskRecord(TASK, TaskStatus(State=TaskState.FAILED, Err="gone"))
    harness = WorkerHarness(records)

    async with harness.running():
        harness.assign(replace(TASK, Status=TaskStatus(State=TaskState.RUNNING)), complete=True)

        assert (await harness.reported(TaskState.FAILED)).Err == "gone"


async def test_tasks_of_former_node_id_are_deleted() -> None:
    records = FakeTaskRecords()
    records.tasks["t"] = TaskRecord(replace(TASK, NodeID="old"), TaskStatus())
    harness = WorkerHarness(records)

    async with harness.running(session=False):
        await step_until(lambda: not records.tasks)

    assert harness.executor.pulls == []


async def test_running_task_without_record_is_not_started_again() -> None:
    """Running a task for a second time may do harm."""
    harness = WorkerHarness()

    async with harness.running():
        harness.assign(replace(TASK, Status=TaskStatus(State=TaskState.RUNNING)))

        assert "removed" in (await harness.reported(TaskState.FAILED)).Err
    assert harness.executor.containers == {}


def with_secret() -> AssignedTask:
    reference = SecretReference(File=FileTarget(Name="pw"), SecretID="s", SecretName="pw")
    spec = ContainerSpec(Image="busybox", Secrets=[reference])
    return replace(TASK, Spec=TaskSpec(ContainerSpec=spec))


async def test_secrets_are_written_before_start_and_deleted_after_shutdown(
    harness: WorkerHarness,
) -> None:
    secret = AssignedSecret(ID="s", Name="pw", Data=b"x")
    harness.manager.assignment_messages.put_nowait(
        AssignmentsMessage(items=(secret, with_secret()))
    )
    await harness.reported(TaskState.RUNNING)
    assert [file.target for file in harness.container.files] == ["/run/secrets/pw"]
    assert [file.content for file in harness.files.placed["t"]] == [b"x"]

    harness.assign(replace(with_secret(), DesiredState=TaskState.SHUTDOWN))

    await harness.reported(TaskState.SHUTDOWN)
    assert harness.files.placed == {}


@pytest.mark.parametrize(("code", "state"), [(0, TaskState.COMPLETE), (1, TaskState.FAILED)])
async def test_secrets_are_deleted_when_a_task_ends_by_itself(
    harness: WorkerHarness, code: int, state: TaskState
) -> None:
    secret = AssignedSecret(ID="s", Name="pw", Data=b"x")
    harness.manager.assignment_messages.put_nowait(
        AssignmentsMessage(items=(secret, with_secret()))
    )
    await harness.reported(TaskState.RUNNING)

    harness.container.finish(code)

    await harness.reported(state)
    assert harness.files.placed == {}


async def test_task_recreates_a_network_that_the_node_dropped_after_its_last_task(
    harness: WorkerHarness,
) -> None:
    task = replace(TASK, Networks=[AssignedNetwork(NetworkID="net", Addresses=["10.0.1.2/24"])])
    harness.manager.assignment_messages.put_nowait(
        AssignmentsMessage(items=(ClusterNetwork(ID="net"), task))
    )
    await harness.reported(TaskState.RUNNING)
    harness.container.finish(0)
    await harness.reported(TaskState.COMPLETE)
    plane = harness.networks._data_plane
    await plane.drop("net")

    harness.assign(replace(task, ID="next"))

    await harness.reported(TaskState.RUNNING, "next")
    assert plane.network_ids() == {"net"}


async def test_missing_secret_rejects_task(harness: WorkerHarness) -> None:
    harness.assign(with_secret())

    assert (await harness.reported(TaskState.REJECTED)).Err == "secret pw not found"


async def test_registry_credentials_are_not_stored(harness: WorkerHarness) -> None:
    harness.assign(TASK)
    await harness.reported(TaskState.RUNNING)

    assert harness.records.tasks["t"].task.RegistryAuth == ""


async def test_statuses_are_batched_while_manager_is_slow(harness: WorkerHarness) -> None:
    harness.manager.may_report.clear()
    harness.assign(*(replace(TASK, ID=str(number)) for number in range(50)))
    await step_until(
        lambda: (
            len(
                [
                    container
                    for container in harness.executor.containers.values()
                    if container.started
                ]
            )
            == 50
        )
    )
    for _ in range(20):
        await asyncio.sleep(0)

    harness.manager.may_report.set()

    await harness.reported(TaskState.RUNNING, "49")
    assert len(harness.manager.reports) < 5


async def test_failed_report_is_resent_in_next_session() -> None:
    harness = WorkerHarness()
    harness.manager.report_error = Internal("gone")
    async with harness.running(session=False):
        harness.assign(TASK)
        with pytest.raises(SkepError, match="gone"):
            await harness.worker.follow_assignments(harness.manager.link())
        harness.manager = FakeManager()
        harness.assign(TASK, complete=True)
        loops = harness.start_session("s2")

        await harness.reported(TaskState.RUNNING)

        for loop in loops:
            loop.cancel()
        await asyncio.wait(loops)


async def test_a_full_disk_does_not_stop_tasks(harness: WorkerHarness) -> None:
    harness.assign(TASK)
    await harness.reported(TaskState.RUNNING)
    harness.records.error = Internal("disk full")

    harness.container.finish(0)

    await harness.reported(TaskState.COMPLETE)


async def test_invalid_spec_rejects_only_its_task(harness: WorkerHarness) -> None:
    bad = replace(TASK, ID="bad", Spec=TaskSpec(Runtime="plugin"))

    harness.assign(bad, TASK)

    assert "runtime" in (await harness.reported(TaskState.REJECTED, "bad")).Err
    await harness.reported(TaskState.RUNNING)


async def test_task_interrupted_before_being_stored_runs_in_next_session() -> None:
    """The leader was lost at that moment; the next one sends the same assignments."""
    harness = WorkerHarness()
    async with harness.running(session=False):
        harness.records.may_write.clear()
        harness.assign(TASK, complete=True)
        loops = harness.start_session("s1")
        await step_until(lambda: "t" in harness.worker._runners)
        for loop in loops:
            loop.cancel()
        await asyncio.wait(loops)
        harness.records.may_write.set()

        harness.assign(TASK, complete=True)
        loops = harness.start_session("s2")

        await harness.reported(TaskState.RUNNING)
        assert "t" in harness.records.tasks
        for loop in loops:
            loop.cancel()
        await asyncio.wait(loops)


async def test_full_disk_rejects_new_task_and_pauses_node() -> None:
    harness = WorkerHarness()
    async with harness.running():
        harness.assign(TASK)
        await harness.reported(TaskState.RUNNING)
        harness.records.error = NoSpaceLeft("/data")

        harness.assign(replace(TASK, DesiredState=TaskState.SHUTDOWN), replace(TASK, ID="new"))

        assert (
            "no space left on device: /data"
            in (await harness.reported(TaskState.REJECTED, "new")).Err
        )
        await harness.reported(TaskState.SHUTDOWN)
        await step_until(lambda: harness.manager.pauses == ["s"])
        assert "this node takes no new tasks: no space left" in harness.worker.error_message


async def test_recovered_disk_restarts_session() -> None:
    """The managers mark a node as ready when it registers."""
    harness = WorkerHarness()
    async with harness.running(session=False):
        harness.records.error = Internal("full")
        loops = harness.start_session("s")
        harness.assign(TASK)
        await step_until(lambda: harness.manager.pauses == ["s"])

        harness.records.error = None
        harness.clock.advance(10)

        await step_until(lambda: any(loop.done() for loop in loops))
        assert harness.worker.error_message == ""
        for loop in loops:
            loop.cancel()
        await asyncio.wait(loops)

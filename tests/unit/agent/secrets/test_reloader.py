"""A running task's switch to new files, its signal, and the reports about both."""

from __future__ import annotations

import asyncio

from msgspec.structs import replace

from agent.executor.core.assignments import AssignmentsMessage
from skep.api.labels.table.secrets import CHANGE_MODE, CHANGE_SIGNAL
from skep.api.types.cluster.assignments import AssignedSecret, AssignedTask
from skep.api.types.container_spec import ContainerSpec
from skep.api.types.objects import Driver
from skep.api.types.secrets import FileTarget, SecretReference
from skep.api.types.tasks import ReloadStatus, TaskSpec, TaskState, TaskStatus
from tests.support.waiting import step_until
from tests.unit.agent.secrets.harness import advance_until, restart_daemon
from tests.unit.agent.tasks.harness import TASK, WorkerHarness

SIGNAL = {CHANGE_MODE.name: "signal"}


def make_items(
    number: int, data: bytes, labels: dict[str, str] = SIGNAL
) -> tuple[AssignedSecret, AssignedTask]:
    """Return a version of the secret, which is a template, and the task that should have it."""
    secret = AssignedSecret(ID=f"s{number}", Data=data, Templating=Driver(Name="golang"))
    reference = SecretReference(SecretID=secret.ID, File=FileTarget(Name="key"))
    task = replace(
        TASK,
        ServiceLabels=labels,
        Spec=TaskSpec(ContainerSpec=ContainerSpec(Image="busybox", Secrets=[reference])),
        Status=TaskStatus(State=TaskState.RUNNING if number else TaskState.ASSIGNED),
        ReloadNumber=number,
    )
    return secret, task


def assign(
    harness: WorkerHarness, number: int, data: bytes, labels: dict[str, str] = SIGNAL
) -> None:
    message = AssignmentsMessage(items=make_items(number, data, labels), is_complete=True)
    harness.manager.assignment_messages.put_nowait(message)


def get_report(harness: WorkerHarness) -> ReloadStatus | None:
    return harness.manager.reports[-1]["t"].Reload if harness.manager.reports else None


async def wait_healthy(harness: WorkerHarness, number: int) -> None:
    expected = ReloadStatus(Number=number, IsHealthy=True)
    await advance_until(harness, lambda: get_report(harness) == expected)


def get_content(harness: WorkerHarness) -> bytes:
    return harness.files.placed["t"][0].content


async def start(harness: WorkerHarness, labels: dict[str, str] = SIGNAL) -> TaskStatus:
    assign(harness, 0, b"one", labels)
    return await harness.reported(TaskState.RUNNING)


async def test_reload_switches_signals_and_keeps_the_container() -> None:
    harness = WorkerHarness()
    async with harness.running():
        labels = SIGNAL | {CHANGE_SIGNAL.name: "USR1"}
        started = await start(harness, labels)

        assign(harness, 1, b"two for {{.Service.Name}}", labels)

        await wait_healthy(harness, 1)
        assert (get_content(harness), harness.container.signals) == (b"two for web", ["USR1"])
        assert replace(await harness.reported(TaskState.RUNNING), Reload=None) == started


async def test_unchanged_content_sends_no_signal() -> None:
    harness = WorkerHarness()
    async with harness.running():
        await start(harness)

        assign(harness, 1, b"one")

        await wait_healthy(harness, 1)
        assert harness.container.signals == []


async def test_mode_none_only_switches() -> None:
    harness = WorkerHarness()
    async with harness.running():
        await start(harness, {CHANGE_MODE.name: "none"})

        assign(harness, 1, b"two", {CHANGE_MODE.name: "none"})

        await wait_healthy(harness, 1)
        assert (get_content(harness), harness.container.signals) == (b"two", [])


async def test_health_is_reported_after_a_check_and_a_newer_request_does_not_wait() -> None:
    harness = WorkerHarness()
    async with harness.running():
        await start(harness)
        harness.container.is_probed = True

        for number in (1, 2):
            assign(harness, number, b"%d" % number)
            told = ReloadStatus(Number=number)
            await advance_until(harness, lambda told=told: get_report(harness) == told)
        harness.container.passes_check.set()

        await wait_healthy(harness, 2)
        assert harness.container.signals == ["SIGHUP"] * 2


async def test_broken_template_keeps_the_old_files_and_is_reported() -> None:
    harness = WorkerHarness()
    async with harness.running():
        await start(harness)

        assign(harness, 1, b'{{secret "missing"}}')

        await advance_until(harness, lambda: get_report(harness))
        assert "secret target not found" in get_report(harness).Err
        assert (get_content(harness), harness.container.signals) == (b"one", [])
        assign(harness, 2, b"two")
        await wait_healthy(harness, 2)


async def test_reload_waits_for_a_secret_that_follows_its_task() -> None:
    harness = WorkerHarness()
    async with harness.running():
        await start(harness)
        assign(harness, 1, b"two")
        await wait_healthy(harness, 1)
        secret, task = make_items(2, b"three")

        harness.assign(task, complete=True)
        await step_until(lambda: harness.records.tasks["t"].task.ReloadNumber == 2, "the request")
        harness.manager.assignment_messages.put_nowait(AssignmentsMessage(items=(secret,)))

        await wait_healthy(harness, 2)
        assert get_content(harness) == b"three"


async def test_signal_that_a_killed_daemon_owes_is_sent_without_managers() -> None:
    harness = WorkerHarness()
    async with harness.running():
        await start(harness)
        harness.executor.signal = lambda *_: asyncio.Event().wait()
        assign(harness, 1, b"two")
        await advance_until(harness, lambda: get_content(harness) == b"two")
    del harness.executor.signal

    restarted = restart_daemon(harness)
    async with restarted.running():
        await advance_until(restarted, lambda: restarted.container.signals)
        assign(restarted, 1, b"two")
        await wait_healthy(restarted, 1)

    assert restarted.container.signals == ["SIGHUP"]


async def test_restarted_daemon_repeats_a_lost_report_but_not_the_signal() -> None:
    harness = WorkerHarness()
    async with harness.running():
        await start(harness)
        assign(harness, 1, b"two")
        await wait_healthy(harness, 1)

    restarted = restart_daemon(harness)
    async with restarted.running():
        assign(restarted, 1, b"two")
        await wait_healthy(restarted, 1)
        assign(restarted, 2, b"two")
        await wait_healthy(restarted, 2)

    assert restarted.container.signals == ["SIGHUP"]

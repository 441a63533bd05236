"""A task's token file: written before the start, refreshed in time, and removed at the end."""

from __future__ import annotations

from itertools import count

from msgspec.structs import replace

from agent.executor.task_storage import TaskRecord
from agent.secrets.env import IdentityToken
from skep.api.errors import Forbidden, SkepError, Unavailable
from skep.api.labels.table.privileges import IDENTITY_AUDIENCE, IDENTITY_FILE, IDENTITY_LIFETIME
from skep.api.types.tasks import TaskState, TaskStatus
from tests.support.waiting import step_until
from tests.unit.agent.secrets.harness import advance_until, restart_daemon
from tests.unit.agent.tasks.harness import TASK, WorkerHarness

LABELLED = replace(
    TASK,
    ServiceLabels={
        IDENTITY_AUDIENCE.name: "cloud",
        IDENTITY_FILE.name: "jwt",
        IDENTITY_LIFETIME.name: "1000s",
    },
)


def issue_tokens(harness: WorkerHarness) -> None:
    numbers = count(1)
    harness.manager.token_source = lambda _, audience, lifetime_s: IdentityToken(
        f"{audience}{next(numbers)}", lifetime_s
    )


def refuse_tokens(harness: WorkerHarness, error: SkepError) -> None:
    def refuse(*_: object) -> IdentityToken:
        raise error

    harness.manager.token_source = refuse


def get_token(harness: WorkerHarness) -> bytes | None:
    return harness.credential_files.contents.get("t.identity/jwt")


def get_error(harness: WorkerHarness) -> str:
    return harness.manager.reports[-1]["t"].Err if harness.manager.reports else ""


async def test_token_is_mounted_refreshed_without_a_signal_and_removed() -> None:
    harness = WorkerHarness()
    issue_tokens(harness)
    async with harness.running():
        harness.assign(LABELLED)
        await harness.reported(TaskState.RUNNING)
        assert [mount.target for mount in harness.container.files] == ["/run/identity"]
        assert get_token(harness) == b"cloud1"

        harness.clock.advance(500)
        await step_until(lambda: get_token(harness) == b"cloud2")
        assert harness.container.signals == []

        harness.container.finish(0)
        await step_until(lambda: get_token(harness) is None)


async def test_new_task_waits_for_its_token() -> None:
    harness = WorkerHarness()
    refuse_tokens(harness, Unavailable("no leader"))
    async with harness.running():
        harness.assign(LABELLED)
        await step_until(lambda: get_error(harness) == "waits for its identity token: no leader")

        issue_tokens(harness)
        await advance_until(harness, lambda: harness.executor.containers)

        assert (await harness.reported(TaskState.RUNNING)).Err == ""


async def test_refused_token_rejects_a_new_task() -> None:
    harness = WorkerHarness()
    refuse_tokens(harness, Forbidden("not yours"))
    async with harness.running():
        harness.assign(LABELLED)

        assert (await harness.reported(TaskState.REJECTED)).Err == "not yours"


async def test_failing_refresh_keeps_the_file_and_a_new_daemon_clears_the_error() -> None:
    harness = WorkerHarness()
    issue_tokens(harness)
    async with harness.running():
        harness.assign(LABELLED)
        await harness.reported(TaskState.RUNNING)
        refuse_tokens(harness, Unavailable("no leader"))
        harness.clock.advance(500)
        await step_until(
            lambda: get_error(harness) == "cannot refresh the identity token: no leader"
        )
        assert get_token(harness) == b"cloud1"
        known = await harness.reported(TaskState.RUNNING)

    restarted = restart_daemon(harness)
    issue_tokens(restarted)
    async with restarted.running():
        restarted.assign(replace(LABELLED, Status=known), complete=True)

        assert (await restarted.reported(TaskState.RUNNING)).Err == ""
        await step_until(lambda: get_token(restarted) is not None)


async def test_invalid_labels_of_an_older_release_do_not_stop_the_worker() -> None:
    harness = WorkerHarness()
    task = replace(TASK, ServiceLabels={IDENTITY_AUDIENCE.name: "two words"})
    await harness.records.put([TaskRecord(task, TaskStatus(State=TaskState.RUNNING))])
    async with harness.running():
        harness.assign(replace(TASK, ID="new"))

        await harness.reported(TaskState.RUNNING, "new")

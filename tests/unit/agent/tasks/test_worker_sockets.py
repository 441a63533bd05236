"""The life of a task's limited socket, and the node's own check of privileges."""

from __future__ import annotations

from msgspec.structs import replace

from agent.executor.core.task_files import TaskFileMount
from skep.api.access.principal import Principal, PrincipalKind
from skep.api.labels.table.privileges import HOST_PRIVILEGED, SOCKET_ROLE
from skep.api.types.tasks import TaskState
from tests.support.waiting import step_until
from tests.unit.agent.tasks.harness import NAME, TASK, WorkerHarness

WITH_SOCKET = replace(TASK, ServiceLabels={SOCKET_ROLE.name: "viewer"}, Owner="shop")
PRINCIPAL = Principal(PrincipalKind.SERVICE, "web", role="viewer", scope="stack:shop")


async def test_socket_is_mounted_and_ends_with_its_task() -> None:
    harness = WorkerHarness()
    async with harness.running():
        harness.assign(WITH_SOCKET)
        await harness.reported(TaskState.RUNNING)
        assert harness.sockets.principals == {"t": PRINCIPAL}
        assert harness.container.files == [TaskFileMount("/sockets/t.sock", "/var/run/docker.sock")]

        harness.container.finish(1)

        await harness.reported(TaskState.FAILED)
        assert harness.sockets.principals == {}


async def test_restarted_worker_serves_the_socket_again_without_a_manager() -> None:
    harness = WorkerHarness()
    async with harness.running():
        harness.assign(WITH_SOCKET)
        await harness.reported(TaskState.RUNNING)
    assert harness.sockets.principals == {}
    restarted = WorkerHarness(harness.records)
    restarted.executor.containers = harness.executor.containers

    async with restarted.running(session=False):
        await step_until(lambda: restarted.executor.remounted == [NAME], "the socket to be mounted")

        assert restarted.sockets.principals == {"t": PRINCIPAL}


async def test_task_without_a_stack_or_a_scope_is_rejected() -> None:
    harness = WorkerHarness()
    async with harness.running():
        harness.assign(replace(WITH_SOCKET, Owner=""))

        assert "the service is in no stack" in (await harness.reported(TaskState.REJECTED)).Err


async def test_node_rejects_a_privilege_that_it_does_not_allow() -> None:
    harness = WorkerHarness()
    async with harness.running():
        harness.assign(replace(TASK, ServiceLabels={HOST_PRIVILEGED.name: "true"}))

        assert "allow-service-privileges" in (await harness.reported(TaskState.REJECTED)).Err
        assert harness.executor.containers == {}

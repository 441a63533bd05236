"""Swarm tasks on a real engine: the executor, tmpfs secret files and the task worker."""

from __future__ import annotations

import asyncio
import stat
import tempfile
from collections.abc import AsyncIterator
from pathlib import Path

import pytest
from msgspec.structs import replace

from agent.executor.core.assignments import AssignmentsMessage
from agent.executor.core.task_files import TaskFile
from agent.executor.core.task_to_container import TemplateNodeInfo
from agent.executor.task_storage import TaskRecord
from agent.kept_logs.keeper import TaskLogKeeper
from agent.kept_logs.operations import KeptLogsEnv
from agent.secrets.task_tmpfs import TmpfsTaskFiles
from agent.tasks.engine_executor import EngineExecutor
from agent.tasks.engine_logs import EngineLogs
from agent.tasks.task_database import TaskDatabase
from agent.tasks.worker import TaskWorker, WorkerEnv
from engine.containers.archive import get_archive
from engine.containers.env import ContainersEnv
from engine.containers.inspect import inspect
from engine.images.load import load
from engine.overlay.state import OverlayState
from engine.settings import LiveSettings, Settings
from engine.wiring import start
from skep.api.types.cluster.assignments import AssignedSecret, AssignedTask
from skep.api.types.cluster_networks import ClusterNetwork, NetworkSpec, PortConfig
from skep.api.types.container_spec import ContainerSpec
from skep.api.types.containers import HealthConfig
from skep.api.types.secrets import FileTarget, SecretReference
from skep.api.types.tasks import TaskSpec, TaskState, TaskStatus
from skep.process.clock import SystemClock
from tests.fakes.credential_files import FakeCredentialFiles
from tests.fakes.dispatchers import FakeManager
from tests.fakes.link import start_loops
from tests.fakes.overlay_plane import idle_overlays
from tests.fakes.task_sockets import FakeTaskSockets
from tests.integration.node.image_store import stream_chunks
from tests.integration.node.images import ImageFile, busybox_archive, make_layer
from tests.integration.node.node import Node
from tests.integration.node.registry import BINARY, run_registry
from tests.support.waiting import until

SPEC = ContainerSpec(Image="busybox", Command=["sleep", "1000"], StopGracePeriod=0)
TASK = AssignedTask(ID="t", ServiceName="web", Slot=1, NodeID="n")
NAME = "web.1.t"


class WorkerHarness:
    """A task worker on an engine, and a fake manager that receives its reports."""

    def __init__(self, engine: ContainersEnv, root: Path) -> None:
        self.engine = engine
        self.files = TmpfsTaskFiles(root / "exec" / "tasks")
        self.manager = FakeManager()
        self.worker = TaskWorker(
            WorkerEnv(
                executor=EngineExecutor(engine, OverlayState()),
                files=self.files,
                credential_files=FakeCredentialFiles(),
                sockets=FakeTaskSockets(),
                records=TaskDatabase(root / "data" / "tasks.db"),
                logs=EngineLogs(
                    engine,
                    KeptLogsEnv(TaskLogKeeper(engine.settings, engine.clock), engine.store.all),
                ),
                clock=SystemClock(),
                random=lambda: 0.0,
                node=lambda: TemplateNodeInfo("n", "host", "linux", "x86_64"),
                networks=idle_overlays(SystemClock()),
            )
        )

    def assign(self, spec: ContainerSpec, **fields: object) -> None:
        """Assign the test's task with this container spec."""
        task = replace(TASK, Spec=TaskSpec(ContainerSpec=spec), **fields)
        self.manager.assignment_messages.put_nowait(AssignmentsMessage(items=(task,)))

    async def wait_for_state(self, state: TaskState) -> TaskStatus:
        """Wait until the task is reported in this state, and return its status."""

        def is_reported() -> bool:
            return bool(self.manager.reports) and self.manager.reports[-1]["t"].State is state

        await until(is_reported)
        return self.manager.reports[-1]["t"]


@pytest.fixture
async def harness() -> AsyncIterator[WorkerHarness]:
    """Yield a worker on an engine of its own."""
    root = Path(tempfile.mkdtemp(prefix="skep-tasks-"))
    node = Node(root, root.name[-6:].replace("_", "x"))
    settings = Settings(
        data_root=root / "data",
        exec_root=root / "exec",
        bridge=f"br-{node.name}",
        firewall_table=f"skep-{node.name}",
    )
    engine = await start(LiveSettings(settings))
    try:
        async for _ in load(engine.containers.images, stream_chunks(busybox_archive())):
            pass
        worker_harness = WorkerHarness(engine.containers, root)
        worker, link = worker_harness.worker, worker_harness.manager.link()
        running = [
            *map(asyncio.ensure_future, (worker.run(), worker.follow_assignments(link))),
            *start_loops(worker.list_loops(), worker.list_session_loops(link)),
        ]
        yield worker_harness
        worker_harness.manager.assignment_messages.put_nowait(AssignmentsMessage(is_complete=True))
        await until(lambda: not worker_harness.engine.store.all())
        for task in running:
            task.cancel()
        await asyncio.wait(running)
    finally:
        await engine.stop()
        node._sweep()


async def test_task_runs_and_is_shut_down(harness: WorkerHarness) -> None:
    harness.assign(SPEC)
    status = await harness.wait_for_state(TaskState.RUNNING)
    container = await inspect(harness.engine, NAME)
    assert status.ContainerStatus is not None
    assert (container.Id, container.State.Pid) == (
        status.ContainerStatus.ContainerID,
        status.ContainerStatus.PID,
    )

    harness.assign(SPEC, DesiredState=TaskState.SHUTDOWN)

    status = await harness.wait_for_state(TaskState.SHUTDOWN)
    assert status.ContainerStatus is not None
    assert status.ContainerStatus.ExitCode == 137
    assert (await inspect(harness.engine, NAME)).State.Status == "exited"


async def test_missing_executable_fails_the_task(harness: WorkerHarness) -> None:
    harness.assign(replace(SPEC, Command=["/no/such"]))

    assert "/no/such" in (await harness.wait_for_state(TaskState.FAILED)).Err


async def test_unavailable_image_rejects_the_task(harness: WorkerHarness) -> None:
    harness.assign(replace(SPEC, Image="127.0.0.1:1/nothing:x"))

    assert "127.0.0.1:1" in (await harness.wait_for_state(TaskState.REJECTED)).Err


async def test_host_mode_port_is_reported(harness: WorkerHarness) -> None:
    port = PortConfig(Protocol="tcp", TargetPort=80, PublishMode="host")

    harness.assign(SPEC, Ports=[port])

    status = await harness.wait_for_state(TaskState.RUNNING)
    (published,) = status.PortStatus.Ports
    assert (published.Protocol, published.TargetPort, published.PublishMode) == ("tcp", 80, "host")
    assert published.PublishedPort > 0


@pytest.mark.parametrize(("probe", "state"), [("true", "running"), ("false", "failed")])
async def test_health_check_decides_between_running_and_failed(
    harness: WorkerHarness, probe: str, state: str
) -> None:
    health = HealthConfig(Test=["CMD", probe], Interval=50_000_000, Retries=1)

    harness.assign(replace(SPEC, Healthcheck=health))

    status = await harness.wait_for_state(TaskState(state))
    assert ("unhealthy container" in status.Err) is (state == "failed")


async def test_secret_is_readable_in_the_task_and_hidden_from_inspect(
    harness: WorkerHarness,
) -> None:
    """The file has the requested owner and mode, and is never written to disk."""
    target = FileTarget(Name="pw", UID="33", GID="34", Mode=0o440)
    reference = SecretReference(File=target, SecretID="s", SecretName="pw")
    script = (
        "tr a-y b-z < /run/secrets/pw | grep ivoufs2 && "
        "stat -c %u:%g:%a /run/secrets/pw | grep -x 33:34:440"
    )
    secret = AssignedSecret(ID="s", Name="pw", Data=b"hunter2")
    harness.manager.assignment_messages.put_nowait(AssignmentsMessage(items=(secret,)))

    harness.assign(replace(SPEC, Command=["sh", "-c", script], Secrets=[reference]))

    await harness.wait_for_state(TaskState.COMPLETE)
    container = await inspect(harness.engine, NAME)
    assert container.Mounts == []
    assert "hunter2" not in str(container)


async def test_completed_task_loses_its_secrets_but_its_files_can_be_copied(
    harness: WorkerHarness,
) -> None:
    reference = SecretReference(File=FileTarget(Name="pw", Mode=0), SecretID="s", SecretName="pw")
    harness.manager.assignment_messages.put_nowait(
        AssignmentsMessage(items=(AssignedSecret(ID="s", Name="pw", Data=b"x"),))
    )
    script = "stat -c mode=%a. /run/secrets/pw > /result"

    harness.assign(replace(SPEC, Command=["sh", "-c", script], Secrets=[reference]))

    await harness.wait_for_state(TaskState.COMPLETE)
    assert await harness.files.list_task_ids() == set()
    _, chunks = await get_archive(harness.engine, NAME, "/result")
    assert b"mode=0." in b"".join([chunk async for chunk in chunks])


@pytest.mark.skipif(BINARY is None, reason="needs docker-registry")
async def test_moved_tag_is_pulled_and_local_image_is_used_if_the_registry_is_down(
    harness: WorkerHarness,
) -> None:
    executor, images = EngineExecutor(harness.engine, OverlayState()), harness.engine.images.store
    with run_registry() as registry:
        name = f"{registry.host}/app:latest"
        for content in (b"first", b"second"):
            pushed = registry.push("app", "latest", [make_layer([ImageFile("version", content)])])

            await executor.ensure_image(name, "")

            assert images.resolve_id(name) == pushed.config
    await executor.ensure_image(name, "")
    assert images.resolve_id(name) == pushed.config


def read_content_and_mode(path: str) -> tuple[bytes, int]:
    """Return a file's content and mode."""
    return Path(path).read_bytes(), stat.S_IMODE(Path(path).stat().st_mode)


async def test_task_files_are_on_tmpfs_and_removed_with_their_task(tmp_path: Path) -> None:
    files = TmpfsTaskFiles(tmp_path / "tasks")
    content = b"x" * 500_000

    placed = await files.write("t", [TaskFile("/a", 0, 0, 0o400, content)] * 2)

    assert [file.target for file in placed] == ["/a", "/a"]
    assert read_content_and_mode(placed[1].source) == (content, 0o400)
    mounts, _ = read_content_and_mode("/proc/self/mountinfo")
    assert f"{tmp_path}/tasks/t rw,nosuid,nodev" in mounts.decode()
    assert await files.list_task_ids() == {"t"}
    assert [await files.exists(task_id) for task_id in ("t", "other")] == [True, False]

    await files.remove("t")
    assert await files.list_task_ids() == set()
    assert list((tmp_path / "tasks").iterdir()) == []


async def test_task_database_survives_a_restart(tmp_path: Path) -> None:
    record = TaskRecord(
        replace(TASK, Spec=TaskSpec(ContainerSpec=SPEC)), TaskStatus(State=TaskState.RUNNING)
    )
    network = ClusterNetwork(ID="net", Spec=NetworkSpec(Name="host"))
    database = TaskDatabase(tmp_path / "tasks.db")
    await database.put([record], [network])
    await database.close()

    again = TaskDatabase(tmp_path / "tasks.db")
    loaded = await again.load()
    assert (loaded.tasks, loaded.networks) == ({"t": record}, {"net": network})
    await again.remove(["t"], ["net"])
    assert (await again.load()).tasks == {}
    await again.close()

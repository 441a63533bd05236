"""A worker without tasks, for tests of a swarm node."""

from __future__ import annotations

from agent.executor.core.task_to_container import TemplateNodeInfo
from agent.tasks.worker import TaskWorker, WorkerEnv
from skep.process.clock import Clock
from tests.fakes.credential_files import FakeCredentialFiles
from tests.fakes.executor import FakeExecutor
from tests.fakes.overlay_plane import idle_overlays
from tests.fakes.task_files import FakeTaskFiles
from tests.fakes.task_logs import FakeTaskLogs
from tests.fakes.task_records import FakeTaskRecords
from tests.fakes.task_sockets import FakeTaskSockets


def idle_worker(clock: Clock) -> TaskWorker:
    """Return a worker whose dependencies are fakes."""
    return TaskWorker(
        WorkerEnv(
            executor=FakeExecutor(),
            files=FakeTaskFiles(),
            credential_files=FakeCredentialFiles(),
            sockets=FakeTaskSockets(),
            records=FakeTaskRecords(),
            logs=FakeTaskLogs(),
            clock=clock,
            random=lambda: 0.0,
            node=lambda: TemplateNodeInfo("self", "here", "linux", "x86_64"),
            networks=idle_overlays(clock),
        )
    )

"""An agent's worker on a fake engine."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from agent.executor.core.assignments import AssignmentsMessage
from agent.executor.core.task_to_container import TemplateNodeInfo
from agent.tasks.worker import TaskWorker, WorkerEnv
from skep.api.types.cluster.assignments import AssignedTask
from skep.api.types.container_spec import ContainerSpec
from skep.api.types.tasks import TaskSpec, TaskState, TaskStatus
from tests.fakes.clock import FakeClock
from tests.fakes.credential_files import FakeCredentialFiles
from tests.fakes.dispatchers import FakeManager
from tests.fakes.executor import FakeContainer, FakeExecutor
from tests.fakes.link import start_loops
from tests.fakes.overlay_plane import idle_overlays
from tests.fakes.task_files import FakeTaskFiles
from tests.fakes.task_logs import FakeTaskLogs
from tests.fakes.task_records import FakeTaskRecords
from tests.fakes.task_sockets import FakeTaskSockets
from tests.support.waiting import step_until

SPEC = TaskSpec(ContainerSpec=ContainerSpec(Image="busybox"))
TASK = AssignedTask(ID="t", ServiceName="web", Slot=1, NodeID="n", Spec=SPEC, RegistryAuth="auth")
NAME = "web.1.t"


class WorkerHarness:
    """A worker whose dependencies are fakes, and the manager to which it reports."""

    def __init__(self, records: FakeTaskRecords | None = None) -> None:
        self.executor = FakeExecutor()
        self.files = FakeTaskFiles()
        self.credential_files = FakeCredentialFiles()
        self.sockets = FakeTaskSockets()
        self.records = records or FakeTaskRecords()
        self.clock = FakeClock()
        self.logs = FakeTaskLogs()
        self.manager = FakeManager()
        self.networks = idle_overlays(self.clock)
        self.worker = TaskWorker(
            WorkerEnv(
                executor=self.executor,
                files=self.files,
                credential_files=self.credential_files,
                sockets=self.sockets,
                records=self.records,
                logs=self.logs,
                clock=self.clock,
                random=lambda: 0.0,
                node=lambda: TemplateNodeInfo("n", "host", "linux", "x86_64"),
                networks=self.networks,
            )
        )

    @asynccontextmanager
    async def running(self, *, session: bool = True) -> AsyncIterator[None]:
        loops = [asyncio.ensure_future(self.worker.run()), *start_loops(self.worker.list_loops())]
        if session:
            loops += self.start_session("s")
        try:
            yield
        finally:
            for loop in loops:
                loop.cancel()
            await asyncio.wait(loops)

    def start_session(self, session_id: str) -> list[asyncio.Future[None]]:
        link = self.manager.link(self.clock, session_id)
        assignments = asyncio.ensure_future(self.worker.follow_assignments(link))
        return [assignments, *start_loops(self.worker.list_session_loops(link))]

    def assign(self, *tasks: AssignedTask, complete: bool = False) -> None:
        self.manager.assignment_messages.put_nowait(
            AssignmentsMessage(items=tasks, is_complete=complete)
        )

    async def reported(self, state: TaskState, task_id: str = "t") -> TaskStatus:
        """Wait until the manager has received this state of a task, and return the status."""

        def last() -> TaskStatus | None:
            statuses = [batch[task_id] for batch in self.manager.reports if task_id in batch]
            return statuses[-1] if statuses else None

        def has_state() -> bool:
            status = last()
            return status is not None and status.State is state

        await step_until(has_state, f"state {state.value}, not {last()}")
        status = last()
        assert status is not None
        return status

    @property
    def container(self) -> FakeContainer:
        return self.executor.containers[NAME]

"""Send nodes their assignments, and take in their reports."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable, Iterator, Sequence

from api.errors import SkepError
from api.types.tasks import TaskStatus
from api.wire_version import version_read
from manager.core.dispatcher.assign import AssignmentChange, NodeAssignments, concerns_node
from manager.core.dispatcher.statuses import apply_report, check_report
from manager.core.objects.task import Task
from manager.core.store.apply import StoreEvent
from manager.core.store.query import View
from manager.core.store.tables import TASKS
from manager.core.store.transaction import Transaction
from manager.core.store.watch import WatchFilter
from manager.loops.agent_sessions import AgentSessions
from manager.loops.controller import NEVER, run_controller
from manager.ports.store import Store
from process.clock import Clock

_CHUNK = 100
# When more nodes than this wait for changes, the manager is under load and sends fewer, larger
# updates: a node's changes accumulate for this long after its last update.
_MANY_NODES = 32
_REST_S = 0.3

Report = tuple[str, TaskStatus]
"""A task's id and its status as reported by the node."""


class DispatchLoop:
    """Streams of assignments, one per session. Runs while this manager leads.

    Nodes with changes are served one per turn of the event loop. So an idle manager sends at once,
    and under load a node's changes accumulate while it waits for its turn, and rests after it.
    """

    def __init__(self, store: Store, clock: Clock, sessions: AgentSessions) -> None:
        self._store = store
        self._clock = clock
        self._sessions = sessions
        self._outboxes: dict[str, _Outbox] = {}
        self._turns: dict[str, None] = {}

    async def run(self) -> None:
        """Send changes to nodes until cancelled."""
        await run_controller(self, self._store, self._clock, WatchFilter(TASKS))

    def resync(self, view: View) -> None:
        """Send everything to all nodes again: changes may have been missed."""
        for node_id, outbox in self._outboxes.items():
            outbox.send_everything()
            self._turns[node_id] = None

    def on_event(self, event: StoreEvent) -> None:
        """Queue a changed task for its node; a task never moves."""
        task: Task = event.object
        outbox = self._outboxes.get(task.node_id)
        if outbox is not None and concerns_node(event.old, task, event.action):
            outbox.add(task.id)
            self._turns[task.node_id] = None

    async def reconcile(self) -> float:
        """Let the next node's stream send."""
        if not self._turns:
            return NEVER
        node_id, now_s = next(iter(self._turns)), self._clock.now_s()
        outbox = self._outboxes.get(node_id)
        if outbox is not None:
            rest_s = outbox.woken_s + _REST_S - now_s
            if rest_s > 0 and len(self._turns) > _MANY_NODES:
                return rest_s
            outbox.wake(now_s)
        del self._turns[node_id]
        return 0.0 if self._turns else NEVER

    async def assignments(
        self, node_id: str, session_id: str
    ) -> AsyncIterator[tuple[AssignmentChange, bool]]:
        """Yield a node's assignments, and whether they are complete, while its session lasts.

        Errors:  NoSession at its end; NotLeader when leadership is lost.
        """
        outbox = _Outbox()
        self._sessions.attach(node_id, session_id, outbox.close)
        self._outboxes[node_id] = outbox
        try:
            while True:
                view = self._store.view()
                assignments = NodeAssignments(
                    node_id, version_read(view.nodes.need(node_id).description)
                )
                yield assignments.all(view), True
                while (task_ids := await outbox.news()) is not None:
                    if change := assignments.change(task_ids, self._store.view()):
                        yield change, False
        finally:
            if self._outboxes.get(node_id) is outbox:
                del self._outboxes[node_id]

    async def report(self, node_id: str, session_id: str, reports: Sequence[Report]) -> None:
        """Store a node's reports on its tasks; reports on deleted tasks are ignored.

        Errors:  NoSession; NotSeen, ForeignTask: nothing of that part is kept; those of updates.
        """
        self._sessions.heartbeat(node_id, session_id)  # a report counts as a heartbeat
        for task_id, status in reports:
            check_report(task_id, status)
        await self._store.batch(_change(node_id, chunk) for chunk in _chunks(reports))


class _Outbox:
    """Tasks to send on one stream, each once. None: everything.

    woken_s is the time of the last wake-up, by the loop's clock.
    """

    def __init__(self) -> None:
        self.woken_s = float("-inf")
        self._tasks: dict[str, None] = {}
        self._is_all = False
        self._end: SkepError | None = None
        self._woken = asyncio.Event()

    def add(self, task_id: str) -> None:
        self._tasks[task_id] = None

    def send_everything(self) -> None:
        self._is_all = True

    def wake(self, now_s: float) -> None:
        self.woken_s = now_s
        self._woken.set()

    def close(self, why: SkepError) -> None:
        self._end = why
        self._woken.set()

    async def news(self) -> list[str] | None:
        """Return the tasks to send, once there are some. Errors: why the session ended."""
        await self._woken.wait()
        self._woken.clear()
        if self._end is not None:
            raise self._end
        tasks, self._tasks = [*self._tasks], {}
        is_all, self._is_all = self._is_all, False
        return None if is_all else tasks


def _chunks(reports: Sequence[Report]) -> Iterator[Sequence[Report]]:
    for start in range(0, len(reports), _CHUNK):
        yield reports[start : start + _CHUNK]


def _change(node_id: str, reports: Sequence[Report]) -> Callable[[Transaction], None]:
    def change(tx: Transaction) -> None:
        for task_id, status in reports:
            task = tx.tasks.get(task_id)
            if (
                task is not None
                and (after := apply_report(task, node_id, status, tx.now_ns)) is not task
            ):
                tx.tasks.update(after)

    return change

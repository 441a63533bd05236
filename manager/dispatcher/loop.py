"""The dispatcher: send each node its assignments, and store the task statuses that it reports."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence

from manager.dispatcher.agent_sessions import AgentSessions
from manager.dispatcher.core.assign import AssignmentChange, NodeAssignments, must_notify_node
from manager.dispatcher.core.driver_values import DriverValues
from manager.dispatcher.core.node_queue import NodeQueue, is_urgent
from manager.dispatcher.core.statuses import (
    apply_report,
    check_report,
    limit_image,
    limit_readiness,
    limit_replication,
    limit_settings,
)
from manager.loops.controller import run_controller
from manager.orchestrator.claims.core.binding import record_status
from manager.orchestrator.core.completion import reclassify_completion
from manager.state.core.apply import StoreEvent
from manager.state.core.query import View
from manager.state.core.tables import TASKS
from manager.state.core.transaction import Transaction
from manager.state.core.watch import WatchFilter
from manager.state.objects.task import Task
from manager.state.replicated_store import ReplicatedStore
from skep.api.types.tasks import TaskStatus
from skep.api.wire_version import supported_version
from skep.process.clock import Clock
from skep.process.feed import Feed
from skep.process.time_slice import split_into_batches

_CHUNK_SIZE = 100

StatusReport = tuple[str, TaskStatus]
"""A task's id and its status as reported by the node."""


class DispatchLoop:
    """Serves one assignments stream per agent session. Runs only on the leader.

    Nodes with changes are served a few per iteration of the event loop. So an idle manager sends
    immediately, and under load a node's changes accumulate while it waits in the queue.
    """

    def __init__(self, store: ReplicatedStore, clock: Clock, sessions: AgentSessions) -> None:
        self._store = store
        self._clock = clock
        self._sessions = sessions
        self.driver_values = DriverValues()
        self._outboxes: dict[str, _Outbox] = {}
        self._queue = NodeQueue()
        self._connections: dict[str, tuple[str, int]] = {}

    async def run(self) -> None:
        """Send changes to nodes until cancelled."""
        await run_controller(self, self._store, self._clock, WatchFilter(TASKS))

    def resync(self, view: View) -> None:
        """Request a full sync of every node, since changes may have been missed."""
        for node_id, outbox in self._outboxes.items():
            outbox.request_full_sync()
            self._queue.add(node_id)

    def on_event(self, event: StoreEvent) -> None:
        """Enqueue a changed task for its node. A task is never reassigned to another node."""
        task: Task = event.object
        outbox = self._outboxes.get(task.node_id)
        if outbox is not None and must_notify_node(event.old, task, event.action):
            outbox.add(task.id)
            self._queue.add(task.node_id, is_urgent=is_urgent(event.old, task))

    def resend(self, node_id: str, task_id: str) -> None:
        """Compute a task's assignment again, after a change outside the store."""
        if (outbox := self._outboxes.get(node_id)) is not None:
            outbox.add(task_id)
            outbox.wake()

    async def reconcile(self) -> float:
        """Wake the streams of the next nodes that have pending changes."""
        now_s, sessions = self._clock.now_s(), self._sessions
        if self._queue.has_large_deploy:
            sessions.stats.slow_down(now_s)
        node_ids, delay_s = self._queue.take(now_s, sessions.load.task_reports.wait_s)
        for node_id in node_ids:
            self._outboxes[node_id].wake()
        return delay_s

    def assignments(self, node_id: str, session_id: str) -> Feed[tuple[AssignmentChange, bool]]:
        """Return a feed of (change, is_complete): first the full set, then incremental changes.

        Errors:  NoSession when the session ends; NotLeader when leadership is lost.
        """
        outbox = _Outbox(node_id, self._store, self.driver_values, self._on_released)
        self._sessions.attach(node_id, session_id, outbox.close)
        self._record_connection(node_id, session_id)
        self._outboxes[node_id] = outbox
        return outbox

    def _record_connection(self, node_id: str, session_id: str) -> int:
        """Record and return the time at which a node first used its session."""
        known_id, connected_ns = self._connections.get(node_id, ("", 0))
        if known_id != session_id:
            connected_ns = self._store.now_ns()
            self._connections[node_id] = session_id, connected_ns
        return connected_ns

    def _on_released(self, outbox: _Outbox) -> None:
        if self._outboxes.get(outbox.node_id) is outbox:
            del self._outboxes[outbox.node_id]
            self._queue.remove(outbox.node_id)

    async def report(self, node_id: str, session_id: str, reports: Sequence[StatusReport]) -> None:
        """Store a node's task status reports; reports for deleted tasks are ignored.

        Errors:  NoSession; InvalidReportedState or ForeignTask, in which case the invalid
                 report's whole chunk is discarded; the errors of `ReplicatedStore.update`.
        """
        self._sessions.heartbeat(node_id, session_id)  # a report counts as a heartbeat
        for task_id, status in reports:
            check_report(task_id, status)
        connected_ns = self._record_connection(node_id, session_id)
        await self._store.batch(
            _build_status_change(node_id, chunk, connected_ns)
            for chunk in split_into_batches(reports, _CHUNK_SIZE)
        )


class _Outbox(Feed[tuple[AssignmentChange, bool]]):
    """One node's stream of assignments, and the ids of the changed tasks that wait to be sent."""

    __slots__ = ("_assignments", "_driver_values", "_on_released", "_store", "_tasks", "node_id")

    def __init__(
        self,
        node_id: str,
        store: ReplicatedStore,
        driver_values: DriverValues,
        on_released: Callable[[_Outbox], None],
    ) -> None:
        super().__init__()
        self.node_id = node_id
        self._store = store
        self._driver_values = driver_values
        self._on_released = on_released
        self._tasks: dict[str, None] = {}
        self._assignments: NodeAssignments | None = None

    def add(self, task_id: str) -> None:
        self._tasks[task_id] = None

    def request_full_sync(self) -> None:
        self._assignments = None

    def collect(self) -> Iterator[tuple[AssignmentChange, bool]]:
        view = self._store.view()
        task_ids, self._tasks = self._tasks, {}
        if self._assignments is None:
            version = supported_version(view.nodes.require(self.node_id).description)
            self._assignments = NodeAssignments(self.node_id, version, self._driver_values)
            yield self._assignments.compute_complete(view), True
        elif change := self._assignments.compute_changes(task_ids, view):
            yield change, False

    def release(self) -> None:
        self._on_released(self)


def _build_status_change(
    node_id: str, reports: Sequence[StatusReport], connected_ns: int
) -> Callable[[Transaction], None]:
    def change(tx: Transaction) -> None:
        tasks, node, schema = tx.tasks, tx.nodes.get(node_id), tx.schema
        for task_id, report in reports:
            if (task := tasks.get(task_id)) is None:
                continue
            status = reclassify_completion(
                task, report, node, connected_ns=connected_ns, now_ns=tx.now_ns
            )
            status = limit_replication(limit_readiness(status, schema), schema)
            status = limit_settings(limit_image(status, schema), schema)
            if (updated := apply_report(task, node_id, status, tx.now_ns)) is not task:
                tasks.update(updated)
                record_status(tx, task, updated)

    return change

"""The dispatcher: send each node its assignments, and store the task statuses that it reports."""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import AsyncIterator, Callable, Iterator, Sequence

from api.errors import SkepError
from api.types.tasks import TaskStatus
from api.wire_version import supported_version
from manager.claims.core.binding import record_status
from manager.core.dispatcher.assign import AssignmentChange, NodeAssignments, must_notify_node
from manager.core.dispatcher.statuses import apply_report, check_report
from manager.core.objects.task import Task
from manager.core.store.apply import StoreEvent
from manager.core.store.query import View
from manager.core.store.tables import TASKS
from manager.core.store.transaction import Transaction
from manager.core.store.watch import WatchFilter
from manager.loops.agent_sessions import AgentSessions
from manager.loops.controller import NEVER, run_controller
from manager.secrets.drivers.core.values import DriverValues
from manager.store.replicated_store import ReplicatedStore
from process.clock import Clock
from process.notifier import Wakeup

_CHUNK_SIZE = 100
# When more nodes than this wait for changes, the manager is under load and sends fewer, larger
# updates: a node's changes accumulate for this long after its last update.
_HIGH_LOAD_NODE_COUNT = 32
_MIN_INTERVAL_S = 0.3
# A message and the reports that answer it cost far more than a task in them. So while changes keep
# arriving, a manager under load serves nodes at this rate, after a burst of one second's worth.
_NODES_PER_S = 300
_CHANGES_END_AFTER_S = 0.2
_MIN_NODES_PER_PACED_TURN = 8
_MAX_NODES_PER_TURN = 16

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
        self._pending_nodes: OrderedDict[str, None] = OrderedDict()
        self._has_new_changes = False
        self._changed_s = -NEVER
        # The time up to which the served nodes have used the rate.
        self._used_until_s = -NEVER

    async def run(self) -> None:
        """Send changes to nodes until cancelled."""
        await run_controller(self, self._store, self._clock, WatchFilter(TASKS))

    def resync(self, view: View) -> None:
        """Request a full sync of every node, since changes may have been missed."""
        for node_id, outbox in self._outboxes.items():
            outbox.request_full_sync()
            self._pending_nodes[node_id] = None

    def on_event(self, event: StoreEvent) -> None:
        """Enqueue a changed task for its node. A task is never reassigned to another node."""
        task: Task = event.object
        outbox = self._outboxes.get(task.node_id)
        if outbox is not None and must_notify_node(event.old, task, event.action):
            outbox.add(task.id)
            self._pending_nodes[task.node_id] = None
            self._has_new_changes = True

    def resend(self, node_id: str, task_id: str) -> None:
        """Compute a task's assignment again, after a change outside the store."""
        if (outbox := self._outboxes.get(node_id)) is not None:
            outbox.add(task_id)
            outbox.wake(self._clock.now_s())

    async def reconcile(self) -> float:
        """Wake the streams of the next nodes that have pending changes."""
        if not self._pending_nodes:
            return NEVER
        now_s = self._clock.now_s()
        if self._has_new_changes:
            self._has_new_changes, self._changed_s = False, now_s
        is_loaded = len(self._pending_nodes) > _HIGH_LOAD_NODE_COUNT
        self._used_until_s = max(self._used_until_s, now_s - 1)
        count = int(min((now_s - self._used_until_s) * _NODES_PER_S, _MAX_NODES_PER_TURN))
        is_paced = is_loaded and now_s < self._changed_s + _CHANGES_END_AFTER_S
        if is_paced and count < _MIN_NODES_PER_PACED_TURN:
            return (_MIN_NODES_PER_PACED_TURN - count) / _NODES_PER_S
        for _ in range(min(max(count, 1), len(self._pending_nodes))):
            node_id = next(iter(self._pending_nodes))
            if (outbox := self._outboxes.get(node_id)) is not None:
                wait_s = outbox.woken_s + _MIN_INTERVAL_S - now_s
                if wait_s > 0 and is_loaded:
                    return wait_s
                outbox.wake(now_s)
                self._used_until_s = min(self._used_until_s + 1 / _NODES_PER_S, now_s)
            del self._pending_nodes[node_id]
        return 0.0 if self._pending_nodes else NEVER

    async def assignments(
        self, node_id: str, session_id: str
    ) -> AsyncIterator[tuple[AssignmentChange, bool]]:
        """Yield (change, is_complete) for a node: first the full set, then incremental changes.

        Errors:  NoSession when the session ends; NotLeader when leadership is lost.
        """
        outbox = _Outbox()
        self._sessions.attach(node_id, session_id, outbox.close)
        self._outboxes[node_id] = outbox
        try:
            while True:
                version = supported_version(self._store.view().nodes.require(node_id).description)
                assignments = NodeAssignments(node_id, version, self.driver_values)
                yield assignments.compute_complete(self._store.view()), True
                while (task_ids := await outbox.next_batch()) is not None:
                    if change := assignments.compute_changes(task_ids, self._store.view()):
                        yield change, False
                    del change, task_ids  # an idle stream must not keep outdated tasks
        finally:
            if self._outboxes.get(node_id) is outbox:
                del self._outboxes[node_id]

    async def report(self, node_id: str, session_id: str, reports: Sequence[StatusReport]) -> None:
        """Store a node's task status reports; reports for deleted tasks are ignored.

        Errors:  NoSession; NotSeen or ForeignTask, in which case the invalid report's whole chunk
                 is discarded; the errors of `ReplicatedStore.update`.
        """
        self._sessions.heartbeat(node_id, session_id)  # a report counts as a heartbeat
        for task_id, status in reports:
            check_report(task_id, status)
        await self._store.batch(_build_status_change(node_id, chunk) for chunk in _chunks(reports))


class _Outbox:
    """The ids of the changed tasks that are waiting to be sent on one stream.

    `woken_s` is the monotonic time at which the stream was last woken to send them.
    """

    def __init__(self) -> None:
        self.woken_s = float("-inf")
        self._tasks: dict[str, None] = {}
        self._needs_full_sync = False
        self._wakeup = Wakeup()

    def add(self, task_id: str) -> None:
        self._tasks[task_id] = None

    def request_full_sync(self) -> None:
        self._needs_full_sync = True

    def wake(self, now_s: float) -> None:
        self.woken_s = now_s
        self._wakeup.wake()

    def close(self, reason: SkepError) -> None:
        self._wakeup.close(reason)

    async def next_batch(self) -> list[str] | None:
        """Wait for task ids to send; None means a full sync. Raises when the session ends."""
        await self._wakeup.wait()
        tasks, self._tasks = [*self._tasks], {}
        needs_full_sync, self._needs_full_sync = self._needs_full_sync, False
        return None if needs_full_sync else tasks


def _chunks(reports: Sequence[StatusReport]) -> Iterator[Sequence[StatusReport]]:
    for start in range(0, len(reports), _CHUNK_SIZE):
        yield reports[start : start + _CHUNK_SIZE]


def _build_status_change(
    node_id: str, reports: Sequence[StatusReport]
) -> Callable[[Transaction], None]:
    def change(tx: Transaction) -> None:
        tasks = tx.tasks
        for task_id, status in reports:
            task = tasks.get(task_id)
            if (
                task is not None
                and (updated := apply_report(task, node_id, status, tx.now_ns)) is not task
            ):
                tasks.update(updated)
                record_status(tx, task, updated)

    return change

"""Send each node the state of its overlay networks: members, services, weights and keys."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Iterable, Mapping

from api.errors import SkepError
from api.types.overlay import OverlayUpdate
from manager.core.dispatcher.node_status import is_awaited
from manager.core.dispatcher.overlays import (
    DirtySet,
    OverlayAssignments,
    dirty_sets_for_gateway,
    dirty_sets_for_node,
    dirty_sets_for_service,
    dirty_sets_for_task,
)
from manager.core.network_keys import is_encrypted, keys_of
from manager.core.objects.cluster import Cluster
from manager.core.objects.network import Network
from manager.core.objects.node import Node
from manager.core.objects.service import Service
from manager.core.objects.task import Task
from manager.core.orchestrator.view import is_up
from manager.core.store.apply import StoreEvent
from manager.core.store.command import Action
from manager.core.store.query import View
from manager.core.store.tables import (
    ACME_ACCOUNTS,
    CERTIFICATES,
    CLUSTERS,
    NETWORKS,
    NODES,
    SECRETS,
    SERVICES,
    TASKS,
)
from manager.core.store.watch import WatchFilter
from manager.gateway.core.certificates import affected_services
from manager.gateway.drain import Drains
from manager.loops.agent_sessions import AgentSessions
from manager.loops.controller import NEVER, run_controller
from manager.store.replicated_store import ReplicatedStore
from process.clock import Clock
from process.notifier import Notifier
from process.tasks import race

# Time that a committed change may take to be queued for the nodes.
_QUEUE_DELAY_S = 0.01
_POLL_S = 0.05


class OverlayLoop:
    """Streams of network updates, one per session. Runs while this manager leads."""

    def __init__(self, store: ReplicatedStore, clock: Clock, sessions: AgentSessions) -> None:
        self._store = store
        self._clock = clock
        self._sessions = sessions
        self._outboxes: dict[str, _Outbox] = {}
        self._ingress_id = ""
        self.drains = Drains(store, clock, self._has_requests)

    async def run(self) -> None:
        """Send changes to nodes until cancelled."""
        tables = TASKS, SERVICES, NETWORKS, NODES, CLUSTERS, SECRETS, CERTIFICATES, ACME_ACCOUNTS
        await run_controller(
            self, self._store, self._clock, *(WatchFilter(table) for table in tables)
        )

    def resync(self, view: View) -> None:
        """Send everything to all nodes again: changes may have been missed."""
        ingress = [network.id for network in view.networks if network.spec.Ingress]
        self._ingress_id = ingress[0] if ingress else ""
        for outbox in self._outboxes.values():
            outbox.request_full_sync()

    def on_event(self, event: StoreEvent) -> None:
        """Queue a change for the nodes that need it."""
        if not isinstance(event.object, Task):
            for affected in affected_services(self._store.view(), event):
                self._enqueue(dirty_sets_for_service(affected, self._ingress_id))
        match event.object:
            case Task() as task:
                is_gone = event.action is Action.REMOVE
                self._enqueue(
                    dirty_sets_for_task(event.old, task, is_deleted=is_gone), task.node_id
                )
            case Service() as service:
                self._enqueue(dirty_sets_for_service(service, self._ingress_id))
                if event.old is not None:
                    self._enqueue(dirty_sets_for_service(event.old, self._ingress_id))
            case Network() as network:
                if network.spec.Ingress:
                    self.resync(self._store.view())
                else:
                    self._enqueue({network.id: DirtySet()})
            case Node() as node:
                is_gone = event.action is Action.REMOVE
                before, after = (node, None) if is_gone else (event.old, node)
                self._enqueue(dirty_sets_for_gateway(before, after), node.id)
                self._on_node_event(None if is_gone else event.old, node)
            case Cluster() as cluster if keys_of(cluster) != keys_of(event.old):
                networks = self._store.view().networks
                self._enqueue(
                    {network.id: DirtySet() for network in networks if is_encrypted(network)}
                )

    async def reconcile(self) -> float:
        """Let the streams with updates send."""
        for outbox in self._outboxes.values():
            outbox.wake()
        return NEVER

    def check_session(self, node_id: str, session_id: str) -> None:
        """Refuse callers without a session. Errors: NoSession."""
        self._sessions.attach(node_id, session_id)

    def confirm(
        self, node_id: str, session_id: str, sequence: int, draining: Iterable[str] = ()
    ) -> None:
        """Record that a node has applied its updates so far.

        draining: former targets to which its gateway still has requests. Errors: NoSession.
        """
        self._sessions.attach(node_id, session_id)
        if (outbox := self._outboxes.get(node_id)) is not None:
            outbox.draining = frozenset(draining)
            outbox.confirm(sequence)

    def _has_requests(self, task_id: str) -> bool:
        return any(task_id in outbox.draining for outbox in self._outboxes.values())

    async def wait_settled(self, node_id: str, session_id: str, timeout_s: float) -> bool:
        """Wait until all nodes have confirmed the current state; False if that takes too long.

        Errors:  NoSession.
        """
        self._sessions.attach(node_id, session_id)
        async with race(self.wait_confirmed(), self._clock.sleep(timeout_s)) as (confirmed, _):
            return confirmed.done()

    async def wait_confirmed(self) -> None:
        """Wait until all nodes have confirmed the current state, however long that takes."""
        # By now committed changes are queued, or will be in the next iterations of the loop.
        await self._clock.sleep(_QUEUE_DELAY_S)
        nodes = [node.id for node in self._store.view().nodes]
        await asyncio.gather(*(self._wait_node_confirmed(node) for node in nodes))

    async def _wait_node_confirmed(self, node_id: str) -> None:
        # Nodes register with a new leader one by one, and send traffic to the task until they have
        # its update. So does a node with a broken connection, until it is back or marked as down.
        while True:
            node = self._store.view().nodes.get(node_id)
            is_reconnecting = node is not None and is_awaited(node)
            outbox = None if is_reconnecting else self._outboxes.get(node_id)
            if outbox is not None and await outbox.wait_confirmed():
                return
            if not is_reconnecting and not self._sessions.has(node_id):
                return
            await self._clock.sleep(_POLL_S)

    async def changes(
        self, node_id: str, session_id: str, *, takes_targets: bool = True
    ) -> AsyncIterator[OverlayUpdate]:
        """Yield the node's networks, then their changes, while its session lasts.

        Nodes of an older version cannot read single targets: they get whole services.

        Errors:  NoSession at its end; NotLeader when leadership is lost.
        """
        outbox = _Outbox()
        self._sessions.attach(node_id, session_id, outbox.close)
        self._outboxes[node_id] = outbox
        try:
            while True:
                outbox.sent = OverlayAssignments(node_id, supports_target_deltas=takes_targets)
                yield outbox.next_update({}, self._store.view(), is_complete=True)
                while (touched := await outbox.next_batch()) is not None:
                    update = outbox.next_update(touched, self._store.view())
                    if update.networks or update.keys is not None:
                        yield update
        finally:
            outbox.end()
            if self._outboxes.get(node_id) is outbox:
                del self._outboxes[node_id]

    def _enqueue(self, touched: Mapping[str, DirtySet], node_id: str = "") -> None:
        if not touched:
            return
        for own_id, outbox in self._outboxes.items():
            outbox.add(touched, is_own=own_id == node_id)

    def _on_node_event(self, old: Node | None, node: Node) -> None:
        has_moved = old is None or (
            old.data_path_address != node.data_path_address or old.networks != node.networks
        )
        if not has_moved and is_up(old) is is_up(node):
            return
        touched = dirty_sets_for_node(self._store.view(), node, has_moved=has_moved)
        if self._ingress_id and has_moved:
            touched.setdefault(self._ingress_id, DirtySet()).members.add(node.id)
        self._enqueue(touched, node.id)


class _Outbox:
    """The updates to send on one stream, without duplicates."""

    def __init__(self) -> None:
        self.sent: OverlayAssignments | None = None
        self.draining: frozenset[str] = frozenset()
        self._touched: dict[str, DirtySet] = {}
        self._needs_full_sync = False
        self._close_reason: SkepError | None = None
        self._woken = asyncio.Event()
        self._sent = 0
        self._confirmed = 0
        self._queued = 0
        self._dequeued = 0
        self._is_over = False
        self._changed = Notifier()

    def next_update(
        self, touched: Mapping[str, DirtySet], view: View, *, is_complete: bool = False
    ) -> OverlayUpdate:
        """Return the node's update for objects that may have changed, and count it as sent."""
        assert self.sent is not None
        changes = self.sent.change(touched, view)
        keys = self.sent.keys(view)
        if changes or keys is not None or is_complete:
            self._sent += 1
        self._changed.notify()
        return OverlayUpdate(
            networks=tuple(changes), keys=keys, is_complete=is_complete, sequence=self._sent
        )

    def confirm(self, sequence: int) -> None:
        """Record that the node has applied all updates up to this one."""
        self._confirmed = max(self._confirmed, sequence)
        self._changed.notify()

    def end(self) -> None:
        """Record that the stream has ended."""
        self._is_over = True
        self._changed.notify()

    async def wait_confirmed(self) -> bool:
        """Wait until the node has confirmed all updates queued so far; False if its stream ends."""
        queued = self._queued
        while not self._sent and not self._is_over:
            await self._changed.wait()
        while self._dequeued < queued and not self._is_over:
            await self._changed.wait()
        sent = self._sent
        while self._confirmed < sent and not self._is_over:
            await self._changed.wait()
        return not self._is_over

    def add(self, touched: Mapping[str, DirtySet], *, is_own: bool) -> None:
        for network_id, objects in touched.items():
            if is_own or (self.sent is not None and self.sent.has(network_id)):
                self._touched.setdefault(network_id, DirtySet()).add(objects)
                self._queued += 1

    def request_full_sync(self) -> None:
        self._needs_full_sync = True
        self._queued += 1

    def wake(self) -> None:
        if self._dequeued < self._queued:
            self._woken.set()

    def close(self, reason: SkepError) -> None:
        self._close_reason = reason
        self._woken.set()

    async def next_batch(self) -> dict[str, DirtySet] | None:
        """Wait for objects to send; None means a full sync. Errors: why the session ended."""
        await self._woken.wait()
        self._woken.clear()
        if self._close_reason is not None:
            raise self._close_reason
        touched, self._touched = self._touched, {}
        needs_full_sync, self._needs_full_sync = self._needs_full_sync, False
        self._dequeued = self._queued
        return None if needs_full_sync else touched

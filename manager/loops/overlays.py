"""Send the services, members, canary weights and IPsec keys of overlay networks to the nodes.

Each node watches one stream of updates, and confirms each update by its sequence number once it is
applied. A change has *settled* when all nodes have confirmed it. A *target* is a task that receives
a service's traffic; its weight determines the split between stable and canary tasks.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Iterable, Mapping

from api.errors import SkepError
from api.types.overlay import OverlayUpdate
from manager.core.dispatcher.node_status import is_awaited
from manager.core.dispatcher.overlays import (
    DirtySet,
    OverlayAssignments,
    find_dirty_for_gateway,
    find_dirty_for_node,
    find_dirty_for_service,
    find_dirty_for_task,
)
from manager.core.network_keys import get_keyring, is_encrypted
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
from manager.gateway.core.certificates import find_affected_services
from manager.gateway.drain import DrainTracker
from manager.loops.agent_sessions import AgentSessions
from manager.loops.controller import NEVER, run_controller
from manager.store.replicated_store import ReplicatedStore
from process.clock import Clock
from process.notifier import Notifier
from process.tasks import race

# Allowance for a committed change to reach the nodes' outboxes.
_QUEUE_DELAY_S = 0.01
_POLL_S = 0.05


class OverlayLoop:
    """Serves one stream of network updates per agent session. Runs only on the leader."""

    def __init__(self, store: ReplicatedStore, clock: Clock, sessions: AgentSessions) -> None:
        self._store = store
        self._clock = clock
        self._sessions = sessions
        self._outboxes: dict[str, _Outbox] = {}
        self._ingress_id = ""
        self.drains = DrainTracker(store, clock, self._has_requests_in_flight)

    async def run(self) -> None:
        """Send changes to nodes until cancelled."""
        tables = TASKS, SERVICES, NETWORKS, NODES, CLUSTERS, SECRETS, CERTIFICATES, ACME_ACCOUNTS
        await run_controller(
            self, self._store, self._clock, *(WatchFilter(table) for table in tables)
        )

    def resync(self, view: View) -> None:
        """Request a full sync of every node, since changes may have been missed."""
        ingress = [network.id for network in view.networks if network.spec.Ingress]
        self._ingress_id = ingress[0] if ingress else ""
        for outbox in self._outboxes.values():
            outbox.request_full_sync()

    def on_event(self, event: StoreEvent) -> None:
        """Queue a change for the nodes that need it."""
        if not isinstance(event.object, Task):
            for affected in find_affected_services(self._store.view(), event):
                self._enqueue(find_dirty_for_service(affected, self._ingress_id))
        match event.object:
            case Task() as task:
                is_deleted = event.action is Action.REMOVE
                self._enqueue(
                    find_dirty_for_task(event.old, task, is_deleted=is_deleted), task.node_id
                )
            case Service() as service:
                self._enqueue(find_dirty_for_service(service, self._ingress_id))
                if event.old is not None:
                    self._enqueue(find_dirty_for_service(event.old, self._ingress_id))
            case Network() as network:
                if network.spec.Ingress:
                    self.resync(self._store.view())
                else:
                    self._enqueue({network.id: DirtySet()})
            case Node() as node:
                is_deleted = event.action is Action.REMOVE
                old_node, new_node = (node, None) if is_deleted else (event.old, node)
                self._enqueue(find_dirty_for_gateway(old_node, new_node), node.id)
                self._on_node_event(None if is_deleted else event.old, node)
            case Cluster() as cluster if get_keyring(cluster) != get_keyring(event.old):
                networks = self._store.view().networks
                self._enqueue(
                    {network.id: DirtySet() for network in networks if is_encrypted(network)}
                )

    async def reconcile(self) -> float:
        """Wake the streams that have pending updates."""
        for outbox in self._outboxes.values():
            outbox.wake()
        return NEVER

    def check_session(self, node_id: str, session_id: str) -> None:
        """Check that the caller's session is current. Errors: NoSession."""
        self._sessions.attach(node_id, session_id)

    def confirm(
        self, node_id: str, session_id: str, sequence: int, draining: Iterable[str] = ()
    ) -> None:
        """Record that a node has applied all updates up to `sequence`.

        draining:  removed targets to which the node's gateway still has requests in flight.
        Errors:    NoSession.
        """
        self._sessions.attach(node_id, session_id)
        if (outbox := self._outboxes.get(node_id)) is not None:
            outbox.draining = frozenset(draining)
            outbox.confirm(sequence)

    def _has_requests_in_flight(self, task_id: str) -> bool:
        return any(task_id in outbox.draining for outbox in self._outboxes.values())

    async def wait_settled(self, node_id: str, session_id: str, timeout_s: float) -> bool:
        """Wait until all nodes have confirmed the current state; return False on timeout.

        Errors:  NoSession.
        """
        self._sessions.attach(node_id, session_id)
        async with race(self.wait_confirmed(), self._clock.sleep(timeout_s)) as (confirmed, _):
            return confirmed.done()

    async def wait_confirmed(self) -> None:
        """Wait, without a timeout, until all nodes have confirmed the current state."""
        # Let changes that were just committed reach the outboxes first.
        await self._clock.sleep(_QUEUE_DELAY_S)
        node_ids = [node.id for node in self._store.view().nodes]
        await asyncio.gather(*(self._wait_node_confirmed(node_id) for node_id in node_ids))

    async def _wait_node_confirmed(self, node_id: str) -> None:
        # A node without a stream keeps routing traffic by its old state. So also wait for nodes
        # that have yet to register with a new leader or to reconnect, unless they are marked down.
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
        self, node_id: str, session_id: str, *, supports_target_deltas: bool = True
    ) -> AsyncIterator[OverlayUpdate]:
        """Yield the full state of the node's networks, then incremental updates.

        supports_target_deltas:  False for older nodes, which need whole services.

        Errors:  NoSession when the session ends; NotLeader when leadership is lost.
        """
        outbox = _Outbox()
        self._sessions.attach(node_id, session_id, outbox.close)
        self._outboxes[node_id] = outbox
        try:
            while True:
                outbox.assignments = OverlayAssignments(
                    node_id, supports_target_deltas=supports_target_deltas
                )
                yield outbox.next_update({}, self._store.view(), is_complete=True)
                while (dirty := await outbox.next_batch()) is not None:
                    update = outbox.next_update(dirty, self._store.view())
                    if update.networks or update.keys is not None:
                        yield update
        finally:
            outbox.end()
            if self._outboxes.get(node_id) is outbox:
                del self._outboxes[node_id]

    def _enqueue(self, dirty: Mapping[str, DirtySet], node_id: str = "") -> None:
        if not dirty:
            return
        for outbox_node_id, outbox in self._outboxes.items():
            outbox.add(dirty, is_affected_node=outbox_node_id == node_id)

    def _on_node_event(self, old: Node | None, node: Node) -> None:
        has_moved = old is None or (
            old.data_path_address != node.data_path_address or old.networks != node.networks
        )
        if not has_moved and is_up(old) is is_up(node):
            return
        dirty = find_dirty_for_node(self._store.view(), node, has_moved=has_moved)
        if self._ingress_id and has_moved:
            dirty.setdefault(self._ingress_id, DirtySet()).members.add(node.id)
        self._enqueue(dirty, node.id)


class _Outbox:
    """The objects that have changed since the last update on one stream.

    assignments:  the state that was sent to the node so far, against which updates are computed.
    """

    def __init__(self) -> None:
        self.assignments: OverlayAssignments | None = None
        self.draining: frozenset[str] = frozenset()
        self._dirty: dict[str, DirtySet] = {}
        self._needs_full_sync = False
        self._close_reason: SkepError | None = None
        self._woken = asyncio.Event()
        self._sent_sequence = 0
        self._confirmed_sequence = 0
        self._enqueued_count = 0
        self._dequeued_count = 0
        self._has_ended = False
        self._changed = Notifier()

    def next_update(
        self, dirty: Mapping[str, DirtySet], view: View, *, is_complete: bool = False
    ) -> OverlayUpdate:
        """Compute the node's update for the dirty objects, and assign it a sequence number."""
        assert self.assignments is not None
        changes = self.assignments.compute_updates(dirty, view)
        keys = self.assignments.take_changed_keys(view)
        if changes or keys is not None or is_complete:
            self._sent_sequence += 1
        self._changed.notify()
        return OverlayUpdate(
            networks=tuple(changes),
            keys=keys,
            is_complete=is_complete,
            sequence=self._sent_sequence,
        )

    def confirm(self, sequence: int) -> None:
        """Record that the node has applied all updates up to `sequence`."""
        self._confirmed_sequence = max(self._confirmed_sequence, sequence)
        self._changed.notify()

    def end(self) -> None:
        """Record that the stream has ended."""
        self._has_ended = True
        self._changed.notify()

    async def wait_confirmed(self) -> bool:
        """Wait until the node has confirmed all updates queued so far; False if its stream ends."""
        enqueued_count = self._enqueued_count
        while not self._sent_sequence and not self._has_ended:
            await self._changed.wait()
        while self._dequeued_count < enqueued_count and not self._has_ended:
            await self._changed.wait()
        sent_sequence = self._sent_sequence
        while self._confirmed_sequence < sent_sequence and not self._has_ended:
            await self._changed.wait()
        return not self._has_ended

    def add(self, dirty: Mapping[str, DirtySet], *, is_affected_node: bool) -> None:
        for network_id, objects in dirty.items():
            if is_affected_node or (
                self.assignments is not None and self.assignments.has(network_id)
            ):
                self._dirty.setdefault(network_id, DirtySet()).add(objects)
                self._enqueued_count += 1

    def request_full_sync(self) -> None:
        self._needs_full_sync = True
        self._enqueued_count += 1

    def wake(self) -> None:
        if self._dequeued_count < self._enqueued_count:
            self._woken.set()

    def close(self, reason: SkepError) -> None:
        self._close_reason = reason
        self._woken.set()

    async def next_batch(self) -> dict[str, DirtySet] | None:
        """Wait for dirty objects; None means a full sync. Raises when the session ends."""
        await self._woken.wait()
        self._woken.clear()
        if self._close_reason is not None:
            raise self._close_reason
        dirty, self._dirty = self._dirty, {}
        needs_full_sync, self._needs_full_sync = self._needs_full_sync, False
        self._dequeued_count = self._enqueued_count
        return None if needs_full_sync else dirty

"""Send the services, members, canary weights and IPsec keys of overlay networks to the nodes.

Each node watches one stream of updates, and confirms each update by its sequence number once it is
applied. A change has *settled* when all nodes have confirmed it. A *target* is a task that receives
a service's traffic; its weight determines the split between stable and canary tasks.

Changes are sent in *rounds*. A round updates each changed network once, and then wakes the streams
of the subscribed nodes, a few at a time. Changes that arrive meanwhile are batched into the next
round, so each node receives fewer messages as the cluster grows.

An *outdated* node has lost its session but may still route traffic, using stale state. A task that
it routes to *lingers*: the task's shutdown is delayed for a limited time.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterable, Mapping
from itertools import chain

from manager.allocator.core.network_keys import get_keyring
from manager.allocator.core.tasks import has_addresses
from manager.dispatcher.agent_sessions import AgentSessions, NoSession
from manager.dispatcher.core.outdated_nodes import LINGER_S, may_linger, may_route_to
from manager.dispatcher.core.overlay_assignments import OverlayAssignments
from manager.dispatcher.core.overlay_networks import OverlayNetworks
from manager.dispatcher.core.overlays import (
    DirtySet,
    add_global_tasks_of_down_nodes,
    find_all_dirty,
    find_dirty_for_node,
    find_dirty_for_service,
    find_dirty_for_task,
)
from manager.dispatcher.overlay_outbox import Outbox, OutboxEnv, RoundRefCounts
from manager.gateway.core.certificates import find_affected_services
from manager.gateway.core.listeners import read_listener_settings
from manager.gateway.core.options import find_services_with_content
from manager.gateway.drain import DrainTracker
from manager.loops.controller import NEVER, run_controller
from manager.state.core.apply import StoreEvent
from manager.state.core.command import Action
from manager.state.core.query import View
from manager.state.core.tables import (
    ACCESS_SETTINGS,
    ACME_ACCOUNTS,
    CERTIFICATES,
    CLUSTERS,
    CONFIGS,
    NETWORKS,
    NODES,
    SECRETS,
    SERVICES,
    TASKS,
)
from manager.state.core.watch import WatchFilter
from manager.state.objects.access import AccessSettings
from manager.state.objects.cluster import Cluster
from manager.state.objects.network import Network
from manager.state.objects.node import Node
from manager.state.objects.service import Service
from manager.state.objects.task import Task
from manager.state.queries.node_status import (
    is_down_but_serving,
    is_expected_to_reconnect,
    is_outdated,
    is_paused,
    is_unreachable,
)
from manager.state.replicated_store import ReplicatedStore
from skep.api.types.auth.access import AccessScope
from skep.api.types.networking.overlay import OverlayUpdate
from skep.process.clock import Clock
from skep.process.feed import Feed
from skep.process.notifier import Notifier
from skep.process.tasks import race, wait_first
from skep.process.time_slice import TimeSlice

# How long a committed change may take to reach this loop.
_QUEUE_DELAY_S = 0.01
_POLL_S = 0.05
# If more nodes than this have yet to reconnect, as after an election, assume that at least one of
# them routes traffic to the stopping task.
_MAX_NODES_TO_CHECK = 16
# Each woken stream costs a message and a confirmation. A round of 10,000 nodes takes 3 s.
_WAKES_PER_INTERVAL = 32
_WAKE_INTERVAL_S = 0.01


class OverlayLoop:
    """Serves one stream of network updates per agent session. Runs only on the leader."""

    def __init__(self, store: ReplicatedStore, clock: Clock, sessions: AgentSessions) -> None:
        self._store = store
        self._clock = clock
        self._sessions = sessions
        self._ingress_id = ""
        self._networks = OverlayNetworks()
        self._has_synced = False
        self._is_reading_events = False
        self._events_read = Notifier()
        self._outboxes: dict[str, Outbox] = {}
        self._open_rounds = RoundRefCounts()
        self._outbox_env = OutboxEnv(
            store.view, self._networks, self._open_rounds, self._on_stream_closed
        )
        self._round_due = Notifier()
        self._last_round = 0
        self._next_round: _Round | None = None
        self._nodes_without_stream: set[str] = set()
        self._awaited_nodes: set[str] = set()
        self._serving_down_nodes: set[str] = set()
        self._linger_until_s: dict[str, float] = {}  # keyed by the id of an outdated node
        self._draining_counts: Counter[str] = Counter()
        self.drains = DrainTracker(store, clock, self._draining_counts.__getitem__)

    async def run(self) -> None:
        """Send changes to nodes until cancelled."""
        tables = TASKS, SERVICES, NETWORKS, NODES, CLUSTERS, SECRETS, CERTIFICATES, ACME_ACCOUNTS
        filters = (WatchFilter(table) for table in (*tables, CONFIGS, ACCESS_SETTINGS))
        # `wait_confirmed` would miss a change that waits for its turn.
        await wait_first(
            run_controller(self, self._store, self._clock, *filters, takes_turns=False),
            self._run_rounds(),
        )

    def resync(self, view: View) -> None:
        """Make the next round a full resync, since changes may have been missed."""
        ingress_ids = (network.id for network in view.networks.scan() if network.spec.Ingress)
        self._ingress_id = next(ingress_ids, "")
        for node_ids in (self._nodes_without_stream, self._awaited_nodes, self._serving_down_nodes):
            node_ids.clear()
        self._linger_until_s.clear()
        for node in view.nodes.scan():
            self._update_node_state(node.id, node)
        self._ensure_next_round().is_resync = True

    def on_event(self, event: StoreEvent) -> None:
        """Queue a change for the next round."""
        self._is_reading_events = True
        is_deleted = event.action is Action.REMOVE
        match event.object:
            case Task() as task:
                if has_addresses(task):
                    dirty = find_dirty_for_task(event.old, task, is_deleted=is_deleted)
                    self._enqueue(dirty, task.node_id)
                return
            case Service() as service:
                self._enqueue_services(filter(None, (event.old, service)))
            case Network() as network:
                if network.spec.Ingress:
                    self._ingress_id = "" if is_deleted else network.id
                self._enqueue({network.id: DirtySet()})
            case Node() as node:
                old, new = (node, None) if is_deleted else (event.old, node)
                self._update_node_state(node.id, new)
                self._enqueue(find_dirty_for_node(self._store.view(), old, new), node.id)
            case Cluster() as cluster if _has_new_route_settings(cluster, event.old):
                self._ensure_next_round().is_resync = True
            case Cluster() as cluster if get_keyring(cluster) != get_keyring(event.old):
                self._ensure_next_round().node_ids.update(self._outboxes)
            case AccessSettings() as settings if _list_scopes(settings) != _list_scopes(event.old):
                self._ensure_next_round().is_resync = True  # scopes decide which aliases are hidden
        self._enqueue_services(find_affected_services(self._store.view(), event))
        self._enqueue_services(find_services_with_content(self._store.view(), event))

    async def reconcile(self) -> float:
        """Signal that the event queue is drained. Rounds run in a separate asyncio task."""
        self._is_reading_events = False
        self._events_read.notify()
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
            self._set_draining(outbox, frozenset(draining))
            outbox.confirm(sequence)

    async def linger(self, task_id: str, timeout_s: float) -> bool:
        """Wait while an outdated node routes to a stopping task; return whether a wait was needed.

        If the result is True, call this method again, because another node may be outdated too.
        """
        view, now_s = self._store.view(), self._clock.now_s()
        task = view.tasks.get(task_id)
        node_ids = (id_ for id_, until_s in self._linger_until_s.items() if until_s > now_s)
        node_id = next((id_ for id_ in node_ids if task and self._may_route(id_, task)), None)
        if task is None or node_id is None or not may_linger(view, task, self._store.now_ns()):
            return False
        while self._clock.now_s() < min(self._linger_until_s.get(node_id, 0), now_s + timeout_s):
            await self._clock.sleep(_POLL_S)
        return True

    async def wait_settled(
        self, node_id: str, session_id: str, timeout_s: float, task_id: str = ""
    ) -> bool:
        """Wait until all nodes have confirmed the current state; return False on timeout.

        task_id: the task that is about to stop. The call does not wait for disconnected nodes that
                 do not route traffic to this task.
        Errors:  NoSession.
        """
        self._sessions.attach(node_id, session_id)
        waiting = self.wait_confirmed(self._store.view().tasks.get(task_id))
        async with race(waiting, self._clock.sleep(timeout_s)) as (confirmed, _):
            return confirmed.done()

    async def wait_confirmed(self, task: Task | None = None) -> None:
        """Wait, without a timeout, until all nodes have confirmed the current state."""
        await self._clock.sleep(self._store.watch_delay_s + _QUEUE_DELAY_S)
        if self._is_reading_events:
            await self._events_read.wait()
        round_number = self._last_round
        while True:
            await self._open_rounds.wait_closed(round_number)
            # A node without a stream keeps routing traffic with stale state, so also wait for
            # reachable nodes that have yet to reconnect or to register with a new leader.
            if not self._is_any_node_awaited(task):
                return
            await self._clock.sleep(_POLL_S)

    def _is_any_node_awaited(self, task: Task | None) -> bool:
        node_ids = chain(
            self._awaited_nodes, filter(self._sessions.has, self._nodes_without_stream)
        )
        return any(
            task is None or count >= _MAX_NODES_TO_CHECK or self._may_route(node_id, task)
            for count, node_id in enumerate(node_ids)
        )

    def _may_route(self, node_id: str, task: Task) -> bool:
        view = self._store.view()
        node = view.nodes.get(node_id)
        return node is not None and may_route_to(view, node, task)

    def changes(
        self,
        node_id: str,
        session_id: str,
        *,
        supports_target_deltas: bool = True,
        supports_canary_deltas: bool = False,
    ) -> Feed[OverlayUpdate]:
        """Return a feed of the full state of the node's networks, then incremental updates.

        supports_target_deltas:  False for older nodes, which need whole services.
        supports_canary_deltas:  False for nodes up to 0.4.0, which ignore a delta's canaries.

        Errors:  NoSession when the session ends; NotLeader when leadership is lost.
        """
        assignments = OverlayAssignments(
            node_id,
            supports_target_deltas=supports_target_deltas,
            supports_canary_deltas=supports_canary_deltas,
        )
        outbox = Outbox(node_id, assignments, self._outbox_env)
        self._sessions.attach(node_id, session_id, outbox.close)
        self._remove_outbox(node_id)
        self._outboxes[node_id] = outbox
        self._update_node_state(node_id, self._store.view().nodes.get(node_id))
        self._networks.subscribe(node_id, self._store.view())
        if self._has_synced:
            outbox.add_round(0)  # the node may have missed any round
        return outbox

    def _on_stream_closed(self, outbox: Outbox) -> None:
        """Remove a closed stream's outbox immediately, since its node may have a new session."""
        if self._outboxes.get(outbox.node_id) is outbox:
            self._remove_outbox(outbox.node_id)

    def _remove_outbox(self, node_id: str) -> None:
        if (outbox := self._outboxes.pop(node_id, None)) is not None:
            outbox.close(NoSession())
            self._set_draining(outbox, frozenset())
            self._networks.unsubscribe(node_id)
            self._update_node_state(node_id, self._store.view().nodes.get(node_id))

    def _set_draining(self, outbox: Outbox, task_ids: frozenset[str]) -> None:
        if task_ids != outbox.draining:
            self._draining_counts.update(task_ids)
            self._draining_counts -= Counter(outbox.draining)
            outbox.draining = task_ids

    def _update_node_state(self, node_id: str, node: Node | None) -> None:
        self._awaited_nodes.discard(node_id)
        self._nodes_without_stream.discard(node_id)
        self._serving_down_nodes.discard(node_id)
        if is_down_but_serving(node):
            self._serving_down_nodes.add(node_id)
        linger_until_s = self._linger_until_s.pop(node_id, None)
        if node is None or is_unreachable(node):
            return
        has_stream = node_id in self._outboxes
        if not has_stream:
            self._nodes_without_stream.add(node_id)
        # A node up to release 0.4.0 also pauses for a full disk, and still confirms its updates.
        if has_stream and is_paused(node):
            return
        if is_expected_to_reconnect(node):
            self._awaited_nodes.add(node_id)
        if is_outdated(node):
            absent_s = max(self._store.now_ns() - node.meta.updated_ns, 0) / 1e9
            self._linger_until_s[node_id] = (
                linger_until_s or self._clock.now_s() + LINGER_S - absent_s
            )

    def _enqueue(self, dirty: Mapping[str, DirtySet], node_id: str = "") -> None:
        if dirty:
            next_round = self._ensure_next_round()
            next_round.add(dirty)
            next_round.node_ids.add(node_id)

    def _enqueue_services(self, services: Iterable[Service]) -> None:
        for service in services:
            self._enqueue(find_dirty_for_service(service, self._ingress_id))
            # Old tasks may still serve on a network that the service has left.
            network_ids = self._networks.list_service_networks(service.id)
            self._enqueue({id_: DirtySet(services={service.id}) for id_ in network_ids})

    def _ensure_next_round(self) -> _Round:
        """Return the next round, which collects new changes; create it if necessary."""
        if self._next_round is None:
            self._last_round += 1
            self._next_round = _Round(self._last_round)
            self._open_rounds.hold(self._last_round)
            self._round_due.notify()
        return self._next_round

    async def _run_rounds(self) -> None:
        while True:
            await self._round_due.wait_for(lambda: self._next_round is not None)
            current, self._next_round = self._ensure_next_round(), None
            try:
                await self._wake(await self._refresh(current), current.number)
            finally:
                self._open_rounds.release(current.number)

    async def _refresh(self, current: _Round) -> list[str]:
        """Update the networks and the subscriptions; return the nodes that may have updates."""
        view, time_slice = self._store.view(), TimeSlice(now_s=self._clock.now_s)
        if current.is_resync:
            for network_id, feeds in self._networks.feeds.items():
                current.dirty[network_id].add(feeds.list_ids())
                await time_slice.yield_if_over()
            for dirty in find_all_dirty(view, self._ingress_id):
                current.add(dirty)
                await time_slice.yield_if_over()
        add_global_tasks_of_down_nodes(view, self._serving_down_nodes, current.dirty)
        node_ids: set[str] = set()
        for network_id, dirty_set in current.dirty.items():
            for readers in self._networks.refresh(view, network_id, dirty_set):
                node_ids.update(readers)
                await time_slice.yield_if_over()
        if current.is_resync:
            self._has_synced = True
            current.node_ids.update(self._outboxes)
        for node_id in current.node_ids:
            if node_id in self._outboxes:
                self._networks.subscribe(node_id, self._store.view())
                await time_slice.yield_if_over()
        # Wake the nodes of new tasks first, because a node drops packets from unknown peers.
        return [*current.node_ids, *(node_ids - current.node_ids)]

    async def _wake(self, node_ids: Iterable[str], round_number: int) -> None:
        outboxes = filter(None, map(self._outboxes.get, node_ids))
        for count, outbox in enumerate(outboxes, start=1):
            outbox.add_round(round_number)
            if count % _WAKES_PER_INTERVAL == 0:
                await self._clock.sleep(_WAKE_INTERVAL_S)


def _has_new_route_settings(cluster: Cluster, old: Cluster | None) -> bool:
    """Return whether a change affects HTTP routes. The compatibility level decides on retries."""
    return old is not None and (
        cluster.compatibility_level != old.compatibility_level
        or read_listener_settings(cluster.spec.Labels) != read_listener_settings(old.spec.Labels)
    )


def _list_scopes(settings: AccessSettings | None) -> list[AccessScope]:
    return [] if settings is None or settings.policy is None else settings.policy.Scopes


class _Round:
    """The changes for one round: dirty objects by network id, and the affected nodes."""

    def __init__(self, number: int) -> None:
        self.number = number
        self.dirty: defaultdict[str, DirtySet] = defaultdict(DirtySet)
        self.node_ids: set[str] = set()
        self.is_resync = False

    def add(self, dirty: Mapping[str, DirtySet]) -> None:
        for network_id, objects in dirty.items():
            self.dirty[network_id].add(objects)

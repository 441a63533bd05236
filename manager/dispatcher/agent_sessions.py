"""Dispatcher sessions: agent registration, heartbeats, and session messages."""

from __future__ import annotations

import asyncio
import math
from collections.abc import Awaitable, Callable, Collection, Iterator, Sequence
from functools import partial

import structlog
from msgspec.structs import replace

from manager.allocator.host_networks import HostNetworkRecords
from manager.dispatcher.core.machine_records import record_registration
from manager.dispatcher.core.registration import Verdict
from manager.dispatcher.core.session_info import (
    ClusterSessionInfo,
    SessionInfo,
    build_cluster_info,
    build_session_info,
)
from manager.dispatcher.core.sessions import compute_grace_period_s
from manager.dispatcher.failure_detector import FailureDetector, change_nodes
from manager.dispatcher.machines import NodeMachines
from manager.health.core.reports import HealthReports, LinkMtus
from manager.overload.core.cluster_size import (
    MAX_RETRY_AFTER_S,
    get_min_heartbeat_period_s,
    get_reconnect_window_s,
)
from manager.overload.monitor import LoadMonitor
from manager.raft.proposals import NotLeader
from manager.reporting.history import History
from manager.reporting.stats_store import ReportProblem, StatsStore
from manager.rollouts.analysis.core.connections import ConnectionReports
from manager.state.core.additions import FIELDS
from manager.state.core.apply import StoreEvent
from manager.state.core.command import Action
from manager.state.core.errors import LaggedBehind
from manager.state.core.query import View
from manager.state.core.swarm_spec import DEFAULT_HEARTBEAT_NS
from manager.state.core.tables import ACCESS_SETTINGS, CLUSTERS, NODES
from manager.state.core.transaction import Transaction
from manager.state.core.watch import WatchFilter
from manager.state.objects.cluster import Cluster
from manager.state.objects.machine import DiskMark
from manager.state.objects.node import Node
from manager.state.queries.api_port import build_order
from manager.state.queries.compatibility import get_level
from manager.state.queries.node_status import (
    Registration,
    mark_disk_fault,
    mark_left,
    mark_paused,
    mark_ready,
    mark_stop_announced,
    mark_unreachable,
)
from manager.state.queries.scopes import get_access_policy
from manager.state.replicated_store import ReplicatedStore
from skep.api.errors import NotFound, SkepError
from skep.api.ids import new_object_id
from skep.api.types.monitoring.traffic import TrafficReport
from skep.api.types.monitoring.usage import UsageReport
from skep.api.wire_version import supported_version
from skep.process.clock import Clock
from skep.process.feed import Feed
from skep.process.tasks import first_error
from skep.process.time_slice import iter_batches
from skep.process.times import SECOND_NS

log = structlog.get_logger(__name__)

# The time that a node is given to register again after a refused or slow registration.
_REREGISTER_TIMEOUT_S = MAX_RETRY_AFTER_S + 5.0
# If registration takes this long, an agent of release 0.2 may time out before it gets the response.
_SLOW_REGISTRATION_S = 2.0
# Maximum queue time for agents of 0.3.0 or later, whose own timeout is a minute. Queueing costs
# nothing, whereas refusing them may leave the leader idle while they back off.
_MAX_QUEUE_WAIT_S = 30.0


class NoSession(NotFound):
    """The session has ended, or belongs to another node: the agent must register again."""

    def __init__(self) -> None:
        super().__init__("the session has ended: register again")


async def _assume_host_down(address: str) -> bool:
    del address
    return False


class AgentSessions:
    """The agent sessions of one leadership term: created on election, closed on stepping down."""

    def __init__(
        self,
        node_id: str,
        store: ReplicatedStore,
        clock: Clock,
        unreachable_managers: Callable[[], Collection[str]] = tuple,
        is_host_up: Callable[[str], Awaitable[bool | None]] = _assume_host_down,
        load: LoadMonitor | None = None,
        history: History | None = None,
    ) -> None:
        """Initialize the dispatcher's session state, with no agent registered.

        unreachable_managers: returns the nodes whose Raft members do not respond to the leader.
        is_host_up: returns whether the host at an address is up, even if its daemon is not.
        """
        self.load = load or LoadMonitor(clock)
        self._node_id = node_id
        self._store = store
        self._clock = clock
        self.health = HealthReports()
        # Hooks for the features above: a check may refuse a node, and a change gets its id.
        self.admission_checks: list[Callable[[str, Registration], None]] = []
        self.registration_changes: list[Callable[[Transaction, str], None]] = []
        self._link_mtus = LinkMtus()
        self._detector = FailureDetector(
            store,
            clock,
            self.load.meter,
            self.health,
            unreachable_managers,
            is_host_up,
            self._end_streams,
        )
        self._table = self._detector.table
        self.machines = NodeMachines(store, clock, self._detector.probe_holder)
        self._reconnect_window_s = 0.0
        self._update_intervals()
        self._is_closed = False
        # Keyed by node id: the session-end callbacks, and the session message feeds.
        self._on_end: dict[str, list[Callable[[SkepError], None]]] = {}
        self._feeds: dict[str, _SessionFeed] = {}
        self._cluster_info: ClusterSessionInfo | None = None
        self._cluster_info_key: object = None
        self._host_networks = HostNetworkRecords(store, clock)
        self.connections = ConnectionReports(lambda: self.period_s)
        epoch_s = clock.now_ns() / SECOND_NS - clock.now_s()
        self.stats = StatsStore(clock.now_s(), lambda: self.period_s, history, epoch_s)

    def __len__(self) -> int:
        return len(self._table)

    @property
    def period_s(self) -> float:
        """The heartbeat period, in seconds."""
        return self._table.period_s

    async def run(self) -> None:
        """Expire sessions, and send session messages on store changes, until cancelled."""
        await self._detector.mark_live_nodes_unknown()
        try:
            async with asyncio.TaskGroup() as group:
                group.create_task(self._watch_store())
                group.create_task(self.machines.run())
                group.create_task(self._host_networks.store_after_upgrade())
                group.create_task(self._detector.expire_sessions(group))
        except BaseExceptionGroup as errors:
            if (first := first_error(errors, SkepError)) is None:
                raise
            raise first from errors

    def close(self) -> None:
        """End all sessions: this manager has lost leadership."""
        self._is_closed = True
        for callbacks in self._on_end.values():
            reason = NotLeader()
            for callback in callbacks:
                callback(reason)

    async def admit(self, node_id: str, registration: Registration) -> str:
        """Register a node once the queue admits it. The wait does not count towards its timeout.

        Errors:  Overloaded, CloneRefused, MachineUndecided, and the errors of `register` and of the
                 admission checks.
        """
        self._store.view().nodes.require(node_id)
        for check in self.admission_checks:
            check(node_id, registration)
        verdict = await self.machines.check(node_id, registration)
        lost_mark = self.machines.get_mark(node_id) if verdict is Verdict.SET_BACK else None
        self._table.defer_expiry(node_id, math.inf)
        started_s, may_have_timed_out = self._clock.now_s(), True
        has_long_timeout = supported_version(registration.description) > 1
        try:
            await self.load.registrations.enter(_MAX_QUEUE_WAIT_S if has_long_timeout else None)
            try:
                session_id = await self.register(node_id, registration, lost_mark)
            finally:
                self.load.registrations.leave()
            may_have_timed_out = self._clock.now_s() - started_s >= _SLOW_REGISTRATION_S
            return session_id
        finally:
            if may_have_timed_out:
                self._table.defer_expiry(node_id, self._detector.now_s() + _REREGISTER_TIMEOUT_S)

    async def register(
        self, node_id: str, registration: Registration, lost_mark: DiskMark | None = None
    ) -> str:
        """Start a session, replacing the node's previous session; return the session id.

        lost_mark:  the last confirmed mark, if the machine's disk is behind it.
        Errors:  NoSuchNode when the node was removed; NotDone, OutcomeUnknown.
        """
        if self._is_closed:
            raise NotLeader
        self._store.view().nodes.require(node_id)
        session_id = new_object_id()
        self._end_streams(node_id)
        self._detector.register(node_id, session_id)
        self.machines.register(node_id, registration)
        self._on_end[node_id] = []
        # Suspend the timeout: the agent cannot send heartbeats until it has the session id.
        self._table.defer_expiry(node_id, math.inf)
        try:
            # Write even if the node looks ready: a change that marks it down may be in flight.
            await self._store.update(
                partial(self._store_registration, node_id, registration, lost_mark)
            )
        except BaseException:
            if self._table.is_current(node_id, session_id):
                self.machines.disconnect(node_id)
            raise
        finally:
            self._table.defer_expiry(node_id, self._detector.now_s())
        self.machines.forget_mark(node_id)
        self._table.heartbeat(node_id, session_id, self._detector.now_s())
        log.info("session.registered", node_id=node_id, address=registration.address)
        return session_id

    def _store_registration(
        self, node_id: str, registration: Registration, lost_mark: DiskMark | None, tx: Transaction
    ) -> None:
        if tx.schema < FIELDS[Node]["session_key"]:
            registration = replace(registration, key_digest="")
        record_registration(tx, node_id, registration, lost_mark)
        change_nodes([node_id], lambda node: mark_ready(node, registration), tx)
        self._host_networks.record(tx, node_id, registration.host_networks)
        for change in self.registration_changes:
            change(tx, node_id)

    def heartbeat(self, node_id: str, session_id: str) -> float:
        """Record a heartbeat; return the seconds until the next one. Errors: NoSession."""
        if not self._table.heartbeat(node_id, session_id, self._detector.now_s()):
            raise NoSession
        return self._table.period_s

    def record_link_mtu(self, node_id: str, link_mtu: int) -> None:
        """Record a node's smallest link MTU (0 if unset), and broadcast the cluster minimum."""
        if self._link_mtus.put(node_id, link_mtu):
            for feed in self._feeds.values():
                feed.wake()

    def record_usage(self, node_id: str, report: UsageReport | None) -> None:
        """Store the samples that came with a node's heartbeat."""
        now_s = self._clock.now_s()
        if self.load.meter.is_overloaded:
            self.stats.slow_down(now_s)
        self.stats.record(self._store.view(), node_id, report, now_s)

    def record_traffic(self, node_id: str, decode: Callable[[], Sequence[TrafficReport]]) -> None:
        """Store the request counts of a heartbeat. Malformed counts do not fail the heartbeat."""
        view, now_s = self._store.view(), self._clock.now_s()
        try:
            self.stats.record_traffic(view, node_id, decode(), now_s)
        except ValueError as error:
            if node_id not in self.stats.traffic_problems:
                log.warning("stats.traffic_malformed", node_id=node_id, error=str(error))
            self.stats.traffic_problems[node_id] = ReportProblem.MALFORMED, now_s

    def list_peer_hostnames(self, node_id: str) -> dict[str, str]:
        """Return the names of the peers that a node cannot reach, keyed by node id."""
        report, nodes = self.health.latest.get(node_id), self._store.view().nodes
        peers = (nodes.get(path.node_id) for path in (report.broken_paths if report else ()))
        return {peer.id: peer.display_name for peer in peers if peer is not None}

    def mark_disconnected(self, node_id: str, session_id: str) -> None:
        """Record that a session's connection broke; the agent has a grace period to reconnect."""
        self._detector.mark_disconnected(node_id, session_id)
        if self._table.is_current(node_id, session_id):
            self.machines.disconnect(node_id)

    async def pause(self, node_id: str, session_id: str) -> None:
        """Pause the session of a restarting agent. The pause is stored, to survive a leader change.

        Errors:  NoSession; NotDone or OutcomeUnknown if the pause was recorded only in memory.
        """
        if not self._table.pause(node_id, session_id, self._detector.now_s()):
            raise NoSession
        log.info("session.paused", node_id=node_id)
        await self._record_stop(node_id, session_id, mark_paused)

    async def record_disk_fault(self, node_id: str, session_id: str) -> None:
        """Give a node no tasks until it registers again. Its session keeps its usual deadlines.

        Errors:  NoSession, NotDone, OutcomeUnknown.
        """
        self.heartbeat(node_id, session_id)
        log.info("session.paused", node_id=node_id, has_disk_fault=True)
        await self._mark_if_current(node_id, session_id, mark_disk_fault)

    async def record_shutdown(self, node_id: str, session_id: str) -> None:
        """Withdraw the tasks that a node is about to stop, though its machine may keep answering.

        Errors:  NoSession, NotDone, OutcomeUnknown.
        """
        self.heartbeat(node_id, session_id)
        log.info("node.stops_tasks", node_id=node_id)
        await self._record_stop(node_id, session_id, mark_unreachable)

    async def _record_stop(
        self, node_id: str, session_id: str, mark: Callable[[Node], Node]
    ) -> None:
        """Mark a node, and store that its absence is announced, which its status soon hides."""
        is_storable = self._store.view().schema >= FIELDS[Node]["stop_announced_ns"]
        now_ns = self._store.now_ns() if is_storable else 0
        await self._mark_if_current(
            node_id, session_id, lambda node: mark_stop_announced(mark(node), now_ns)
        )

    async def _mark_if_current(
        self, node_id: str, session_id: str, mark: Callable[[Node], Node]
    ) -> None:
        def update(node: Node) -> Node:
            return mark(node) if self._table.is_current(node_id, session_id) else node

        await self._store.update(partial(change_nodes, [node_id], update))

    async def leave(self, node_id: str) -> None:
        """Mark a node that has left the swarm as down. Errors: NotDone, OutcomeUnknown."""
        log.info("node.left", node_id=node_id)
        await self._store.update(partial(change_nodes, [node_id], mark_left))
        self._detector.forget(node_id)
        self._end_streams(node_id)

    def end_session(self, node_id: str) -> None:
        """Make a node register again."""
        self._end_streams(node_id)

    async def is_still_running(self, node: Node) -> bool:
        """Return whether a down node's machine is known to run."""
        return await self._detector.is_still_running(node)

    def has(self, node_id: str) -> bool:
        """Return whether a node has a session, even if its connection is broken."""
        return self._table.has(node_id)

    def attach(
        self, node_id: str, session_id: str, on_end: Callable[[SkepError], None] | None = None
    ) -> None:
        """Check that a session is current, and register `on_end` to be called when it ends.

        Errors:  NoSession if it has already ended.
        """
        if not self._table.is_current(node_id, session_id):
            raise NoSession
        if on_end is not None:
            if self._is_closed:
                raise NotLeader
            self._on_end[node_id].append(on_end)

    def watch_session(self, node_id: str, session_id: str) -> Feed[SessionInfo]:
        """Return a feed of the node's session info. Closing it counts as a broken connection.

        Errors:  NoSession at the session's end; NotLeader when leadership is lost.
        """
        feed = _SessionFeed(self, node_id, session_id)
        self.attach(node_id, session_id, feed.close)
        self._feeds[node_id] = feed
        return feed

    def build_session_info(self, node_id: str, session_id: str) -> SessionInfo:
        """Return the current content of a node's session messages. Errors: NoSession."""
        view = self._store.view()
        node = view.nodes.get(node_id)
        if node is None:
            raise NoSession
        api_port = build_order(_get_cluster_or_default(view), node)
        return build_session_info(node, session_id, self._get_cluster_info(view), api_port)

    def _get_cluster_info(self, view: View) -> ClusterSessionInfo:
        """Return the session info that all nodes share, cached until its inputs change."""
        cluster = _get_cluster_or_default(view)
        managers = view.nodes.by(membership="manager")
        has_policy = get_access_policy(view) is not None
        level = get_level(view)
        cache_key = [
            level,
            cluster.meta.version_index,
            has_policy,
            self._host_networks.node_blocks,
            self._link_mtus.smallest,
            self._reconnect_window_s,
            self.period_s,
            *((node.id, node.manager) for node in managers),
        ]
        if self._cluster_info is None or self._cluster_info_key != cache_key:
            self._cluster_info = build_cluster_info(
                cluster,
                managers,
                self._node_id,
                has_access_policy=has_policy,
                reconnect_window_s=self._reconnect_window_s,
                heartbeat_period_s=self.period_s,
                compatibility_level=level,
                node_blocks=self._host_networks.node_blocks,
                link_mtu=self._link_mtus.smallest,
            )
            self._cluster_info_key = cache_key
        return self._cluster_info

    def _update_intervals(self) -> None:
        """Adapt the intervals to the cluster's spec and size."""
        view = self._store.view()
        configured_ns = _get_cluster_or_default(view).spec.Dispatcher.HeartbeatPeriod
        period_s = (configured_ns if configured_ns > 0 else DEFAULT_HEARTBEAT_NS) / SECOND_NS
        self._table.change_period(max(period_s, get_min_heartbeat_period_s(len(view.nodes))))
        self._reconnect_window_s = get_reconnect_window_s(len(view.nodes))
        self._table.grace_period_s = (
            compute_grace_period_s(self.period_s) + self._reconnect_window_s
        )

    async def _watch_store(self) -> None:
        """Notify the sessions of changes."""
        while True:
            try:
                with self._store.watch(
                    WatchFilter(NODES), WatchFilter(CLUSTERS), WatchFilter(ACCESS_SETTINGS)
                ) as changes:
                    self._host_networks.invalidate_node_blocks()
                    await self._refresh_sessions()
                    async for events in changes:
                        for event in events:
                            self._on_event(event)
                        have_blocks_changed = self._host_networks.update_node_blocks(events)
                        if have_blocks_changed or self._concerns_all_sessions(events):
                            await self._refresh_sessions()
            except LaggedBehind:
                log.warning("sessions.lagged")

    def _on_event(self, event: StoreEvent) -> None:
        match event.object:
            case Node(id=node_id) if event.action is Action.REMOVE:
                self._detector.forget(node_id)
                self._end_streams(node_id)
            case Node(id=node_id) if node_id in self._feeds:
                self._feeds[node_id].wake()

    def _concerns_all_sessions(self, events: Sequence[StoreEvent]) -> bool:
        window_s = get_reconnect_window_s(len(self._store.view().nodes))
        return window_s != self._reconnect_window_s or any(
            not isinstance(event.object, Node)
            or event.object.manager != (event.old and event.old.manager)
            for event in events
        )

    async def _refresh_sessions(self) -> None:
        self._update_intervals()
        async for feeds in iter_batches(list(self._feeds.values())):
            for feed in feeds:
                feed.wake()

    def _end_streams(self, node_id: str) -> None:
        self._feeds.pop(node_id, None)
        self.machines.disconnect(node_id)
        self.health.drop(node_id)
        self.record_link_mtu(node_id, 0)
        for callback in self._on_end.pop(node_id, ()):
            callback(NoSession())


class _SessionFeed(Feed[SessionInfo]):
    """Yields a session's info initially, and again whenever it changes."""

    __slots__ = ("_node_id", "_sent", "_session_id", "_sessions")

    def __init__(self, sessions: AgentSessions, node_id: str, session_id: str) -> None:
        super().__init__()
        self._sessions = sessions
        self._node_id = node_id
        self._session_id = session_id
        self._sent: SessionInfo | None = None

    def collect(self) -> Iterator[SessionInfo]:
        info = self._sessions.build_session_info(self._node_id, self._session_id)
        if info != self._sent:
            self._sent = info
            yield info

    def release(self) -> None:
        self._sessions.mark_disconnected(self._node_id, self._session_id)


def _get_cluster_or_default(view: View) -> Cluster:
    return next(iter(view.clusters), None) or Cluster(id="")

"""The leader's loop for WireGuard: it publishes the peers, and takes the steps that are due.

Changes of the store and reports only request a *round*. A round reads all nodes, so rounds are
further apart in a larger cluster, and each of them sends a node at most one message.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterator
from functools import partial
from typing import Final

import structlog
from msgspec.structs import replace

from manager.dispatcher.agent_sessions import AgentSessions, NoSession
from manager.loops.controller import NEVER, StatelessController, run_controller, wait_for_object
from manager.state.core.query import View
from manager.state.core.tables import CLUSTERS, NODES
from manager.state.core.transaction import Transaction
from manager.state.core.watch import WatchFilter
from manager.state.objects.cluster import Cluster
from manager.state.queries.node_status import Registration
from manager.state.queries.wireguard import get_wireguard_phase
from manager.state.refs import get_cluster
from manager.state.replicated_store import ReplicatedStore
from manager.wireguard.core import members as stored
from manager.wireguard.core.peer_table import PeerTable, Settings
from manager.wireguard.core.phases import advance
from manager.wireguard.core.progress import Members, is_connected, list_unconfirmed
from manager.wireguard.core.readiness import iter_readiness_changes
from manager.wireguard.core.relays import assign_relay_slots
from manager.wireguard.core.reports import Observed, build_node_report, list_members
from manager.wireguard.core.rotation import approve_keys, is_key_due
from manager.wireguard.feed import PeerFeed
from skep.api.errors import Conflict, InvalidArgument, Unsupported
from skep.api.labels.table.wireguard import WIREGUARD, WIREGUARD_KEY_ROTATION, WIREGUARD_PORT
from skep.api.types.networking.wireguard import WireGuardPhase
from skep.api.types.networking.wireguard_sync import WireGuardReport, WireGuardWatchRequest
from skep.process.clock import Clock
from skep.process.printable import sanitize_line
from skep.process.tasks import wait_first
from skep.process.time_slice import iter_batches

log = structlog.get_logger(__name__)

_PAUSE_PER_NODE_S: Final = 0.0005
# Keys and unreachable pairs age without an event.
_MAX_PAUSE_S: Final = 5.0

_Change = Callable[[Transaction], None]


class WireGuardLoop(StatelessController):
    """Serves one stream for each node, and keeps the nodes' reports. Runs only on the leader."""

    def __init__(self, store: ReplicatedStore, clock: Clock, sessions: AgentSessions) -> None:
        self._store = store
        self._clock = clock
        self._sessions = sessions
        self._table = PeerTable()
        self._feeds: dict[str, PeerFeed] = {}
        self._refused: dict[str, str] = {}
        self._round_due = asyncio.Event()
        sessions.admission_checks.append(self._check_release)
        # A new node gets its record with its session, or the scheduler could give it tasks first.
        sessions.registration_changes.append(stored.update_membership)

    async def run(self) -> None:
        """Wait until the cluster uses WireGuard, and then run rounds until cancelled."""
        await wait_for_object(self._store, CLUSTERS, _has_used_wireguard)
        filters = WatchFilter(NODES), WatchFilter(CLUSTERS)
        await wait_first(run_controller(self, self._store, self._clock, *filters), self._repeat())

    async def reconcile(self) -> float:
        """Request a round."""
        self._round_due.set()
        return NEVER

    def observe(self) -> Observed:
        """Return a copy of the reports."""
        view, table = self._store.view(), self._table
        is_in_use = get_wireguard_phase(view).carries_traffic
        self._refused = {
            id_: release
            for id_, release in self._refused.items()
            if is_in_use and view.nodes.get(id_)
        }
        return Observed(
            phase=table.settings.phase,
            settings_version=table.settings_version,
            key_version=table.key_version,
            reports={
                id_: feed.report
                for id_, feed in self._feeds.items()
                if feed.report is not None and not feed.is_closed
            },
            refused=dict(self._refused),
            now_s=self._clock.now_s(),
        )

    def watch(self, node_id: str, request: WireGuardWatchRequest, source_address: str) -> PeerFeed:
        """Open a node's stream. Errors: NoSession, NotLeader."""
        source = None if request.IsRelayed else source_address
        feed = PeerFeed(node_id, self._table, request.Digest, source, self._release)
        self._sessions.attach(node_id, request.SessionID, feed.close)
        if (old := self._feeds.get(node_id)) is not None:
            old.close(NoSession())
        self._feeds[node_id] = feed
        self._round_due.set()
        return feed

    async def report(self, node_id: str, report: WireGuardReport) -> None:
        """Record a node's report, and store its keys. Errors: NoSession; those of the store."""
        self._sessions.attach(node_id, report.SessionID)
        feed, member = self._feeds.get(node_id), self._store.view().nodes.require(node_id).wireguard
        if feed is None or member is None:
            return
        keys, is_key_refused = (report.PublicKey, report.NextPublicKey), False
        if report.PublicKey and keys != (member.public_key, member.next_public_key):
            try:
                await self._store.update(partial(self._store_keys, node_id, report))
            except (InvalidArgument, Conflict) as error:
                report = replace(report, Error=error.message, Implementation="")
                is_key_refused = True
            else:
                log.info("wireguard.keys_announced", node_id=node_id, is_rotating=bool(keys[1]))
        report = replace(report, Version=min(report.Version, self._table.version))
        checked = build_node_report(self._store.view(), report, feed.report, self._clock.now_s())
        feed.report = replace(checked, is_key_refused=is_key_refused)
        self._round_due.set()

    def _store_keys(self, node_id: str, report: WireGuardReport, tx: Transaction) -> None:
        self._sessions.attach(node_id, report.SessionID)  # a later session may have newer keys
        stored.store_keys(tx, node_id, report.PublicKey, report.NextPublicKey)

    def _check_release(self, node_id: str, registration: Registration) -> None:
        """Refuse a node that would send in the clear. Without a session, it gets no network."""
        self._refused.pop(node_id, None)
        is_in_use = get_wireguard_phase(self._store.view()).carries_traffic
        if is_in_use and stored.lacks_wireguard(registration.description):
            release = sanitize_line(registration.description.Engine.EngineVersion[:40])
            self._refused[node_id] = release
            raise Unsupported(
                "this swarm encrypts its traffic with WireGuard, which needs Skep 0.4.0 or later: "
                "upgrade this node"
            )

    def _release(self, feed: PeerFeed) -> None:
        if self._feeds.get(feed.node_id) is feed:
            del self._feeds[feed.node_id]
            self._round_due.set()

    async def _repeat(self) -> None:
        await self._store.read_current()  # a new leader's view may lack the last phase or key
        while True:
            self._round_due.clear()
            await self._run_round()
            await self._clock.sleep(len(self._feeds) * _PAUSE_PER_NODE_S)
            if self._table.settings.phase is WireGuardPhase.OFF:
                await self._round_due.wait()
            else:
                await wait_first(self._round_due.wait(), self._clock.sleep(_MAX_PAUSE_S))

    async def _run_round(self) -> None:
        view = self._store.view()
        cluster, members = get_cluster(view.clusters), list_members(view.nodes.scan())
        port = WIREGUARD_PORT.read(cluster.spec.Labels)
        peers = {id_: stored.build_peer(m.node, m.stored, port) for id_, m in members.items()}
        settings = Settings(cluster.wireguard.phase, port, cluster.data_path_port)
        has_changed = self._table.update(settings, peers)
        observed = self.observe()
        self._order_keys(members, observed)
        changes = [*self._iter_node_changes(view, cluster, members, observed)]
        async for feeds in iter_batches([*self._feeds.values()] if has_changed else []):
            for feed in feeds:
                feed.wake()
        # The nodes' records must match the current phase before the next one begins.
        if changes:
            await self._store.batch(changes)
        else:
            await self._advance(cluster, members, observed)

    def _order_keys(self, members: Members, observed: Observed) -> None:
        approved = approve_keys(members, observed)
        for node_id in self._feeds.keys() & members.keys():
            member = members[node_id].stored
            is_due = member.needs_new_key and not member.next_public_key
            retired_key = member.public_key if is_due else ""
            self._feeds[node_id].order_keys(retired_key, approved.get(node_id, ""))

    def _iter_node_changes(
        self, view: View, cluster: Cluster, members: Members, observed: Observed
    ) -> Iterator[_Change]:
        for node in view.nodes.scan():
            if stored.has_wrong_membership(node, observed.phase):
                yield partial(stored.update_membership, node_id=node.id)
        if observed.phase is WireGuardPhase.OFF:
            return
        for node_id, fields in iter_readiness_changes(members, observed):
            yield partial(stored.change_member, node_id, fields)
        for node_id, slot in assign_relay_slots(members, observed).items():
            yield partial(stored.change_member, node_id, {"relay_slot": slot})
        interval_ns, now_ns = WIREGUARD_KEY_ROTATION.read(cluster.spec.Labels), self._store.now_ns()
        for node_id, member in members.items():
            if not member.stored.is_rotating and is_key_due(member.stored, interval_ns, now_ns):
                yield partial(stored.change_member, node_id, {"needs_new_key": True})
            if (feed := self._feeds.get(node_id)) is not None and feed.source_address is not None:
                source = stored.choose_source_address(member.node, feed.source_address)
                if source == member.stored.source_address:
                    feed.source_address = None  # it cannot change during the stream
                else:
                    yield partial(stored.change_member, node_id, {"source_address": source})

    async def _advance(self, cluster: Cluster, members: Members, observed: Observed) -> None:
        state = advance(
            cluster.wireguard,
            is_enabled=WIREGUARD.read(cluster.spec.Labels),
            is_confirmed=not list_unconfirmed(members, observed, observed.settings_version),
            is_connected=observed.phase is WireGuardPhase.PREPARING
            and is_connected(members, observed),
        )

        def change(tx: Transaction) -> bool:
            # A join or a new label changes the cluster object, and starts another round.
            is_current = get_cluster(tx.clusters).meta.version_index == cluster.meta.version_index
            if is_current:
                tx.clusters.update(replace(cluster, wireguard=state))
            return is_current

        if state != cluster.wireguard and await self._store.update(change):
            log.info("wireguard.phase_changed", phase=state.phase)


def _has_used_wireguard(cluster: Cluster) -> bool:
    state = cluster.wireguard
    is_off = state.phase is state.previous_phase is WireGuardPhase.OFF
    return WIREGUARD.read(cluster.spec.Labels) or not is_off

"""One Raft member: proposals, linearizable reads, and leadership."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable, Iterator, Mapping, Sequence

import structlog

from manager.raft.append_batcher import AppendBatcher
from manager.raft.applier import Applier, StateMachine
from manager.raft.barriers import ReadBarriers
from manager.raft.core.config import MemberConfig
from manager.raft.core.errors import ProposalDropped
from manager.raft.core.members import all_members
from manager.raft.core.messages import (
    NONE,
    EntryKind,
    HardState,
    Message,
    MessageKind,
    Snapshot,
    SnapshotMeta,
)
from manager.raft.core.raft import Raft
from manager.raft.core.ready import Ready
from manager.raft.core.status import RaftRole
from manager.raft.disk_watchdog import DiskWatchdog
from manager.raft.driver import RaftDriver
from manager.raft.inbound import PeerReceiver
from manager.raft.leader_tracker import LeaderState, LeaderTracker
from manager.raft.log_cache import LogCache
from manager.raft.member_status import ConsensusStatus, LinkHistory
from manager.raft.members import MemberAddress, MemberTable, decode_member_table
from manager.raft.membership import MembershipManager
from manager.raft.proposals import NotDone, NotLeader, PendingProposals
from manager.raft.settings import ConsensusSettings, compute_timing
from manager.raft.snapshots import SnapshotManager
from manager.raft.storage.interface import RaftStorage, StoredLog, StoredSnapshot
from manager.raft.transport.interface import LinkSample, RaftTransport, SnapshotNotSent
from manager.raft.writer import LogWriter
from skep.process.clock import Clock, wait_for_poll
from skep.process.notifier import Notifier
from skep.process.tasks import unwrap_group, wait_first

log = structlog.get_logger(__name__)

_READ_PREFIX_RANGE = 1 << 63
_LINK_SAMPLE_S = 0.25
_LONE_TICK_S = 1.0
# Peers try to reconnect at least once a second.
_BOOT_DELAY_S = 2.0
# Peers repeat these, and the replies wait for the disk, so they would pile up while it hangs.
_REPEATED_KINDS = frozenset({MessageKind.APPEND, MessageKind.PRE_VOTE})


class RaftNode:
    """The local Raft member. Start `run` before calling any other method, and keep it running."""

    def __init__(
        self,
        *,
        local_member: MemberAddress,
        storage: RaftStorage,
        stored: StoredLog,
        transport: RaftTransport,
        machine: StateMachine,
        clock: Clock,
        random_below: Callable[[int], int],
        settings: ConsensusSettings | None = None,
    ) -> None:
        """Read the stored log; nothing is sent or written before `run`.

        Errors:  LogCorrupt if the log is inconsistent; LogForked.
        """
        self._settings = settings = settings or ConsensusSettings()
        self._raft_id = stored.raft_id
        self._storage = storage
        self._transport = transport
        self._state_machine = machine
        self._clock = clock
        self._cache = LogCache(stored)
        self._raft = Raft(_build_raft_config(stored.raft_id, random_below, settings), self._cache)
        self._spec_ticks = (0, 0)
        self._timing = compute_timing(settings)
        self._links: Mapping[int, LinkSample] = {}
        self._link_history = LinkHistory()
        self._snapshot_senders: set[asyncio.Task[None]] = set()
        self._appends = AppendBatcher(transport.send, self._raft.has_quorum_without)
        self._proposals = PendingProposals()
        self._leadership = LeaderTracker()
        self._members_changed = Notifier()
        self._barriers = self._create_barriers(random_below)
        self._applier = self._create_applier()
        self._snapshots = SnapshotManager(
            storage, self._cache, settings, stored.snapshot, self._capture_state
        )
        self.inbound = PeerReceiver(
            self._raft_id,
            self._raft,
            storage,
            transport,
            self._applier,
            self._receive,
            clock,
            self._on_failure,
        )
        self._disk = DiskWatchdog(storage, clock, self._raft.report_disk)
        self._writer = self._create_writer(stored.hard_state)
        self._driver = self._create_driver()
        self.membership = self._create_membership(local_member)
        self._is_only_voter = self._is_after_boot = False
        self._stored_conf_index = _find_last_conf_change(stored)
        self._group: asyncio.TaskGroup | None = None
        self._failure: asyncio.Future[None] | None = None
        self._started = asyncio.Event()
        self.removed = asyncio.Event()
        """Set when this member has been removed from the cluster. It can never rejoin."""

    def _create_barriers(self, random_below: Callable[[int], int]) -> ReadBarriers:
        return ReadBarriers(
            self._request_read_index,
            prefix=random_below(_READ_PREFIX_RANGE).to_bytes(8, "big"),
            retry_s=self._settings.read_retry_s,
            timeout_s=self._settings.read_timeout_s,
            # Check for removal too: a removed member stops ticking, and never forgets its leader.
            has_leader=lambda: self.leader_id != NONE and not self.removed.is_set(),
        )

    def _create_applier(self) -> Applier:
        return Applier(
            self._state_machine,
            self._proposals,
            self._barriers,
            apply_conf_change=self._raft.apply_conf_change,
            deliver=self._deliver,
            on_member_table=self._on_member_table,
            on_applied=self._on_applied,
        )

    def _create_writer(self, hard_state: HardState) -> LogWriter:
        return LogWriter(
            self._storage,
            self._cache,
            hard_state,
            take_staged_snapshot=self.inbound.take_staged_snapshot,
            deliver=self._deliver,
            restore=self._restore,
            on_responded=self._on_written,
        )

    def _create_driver(self) -> RaftDriver:
        return RaftDriver(
            self._raft_id,
            self._raft,
            self._writer,
            self._applier,
            send=self._send,
            on_state=self._on_ready_state,
            on_failure=self._on_failure,
        )

    def _create_membership(self, local_member: MemberAddress) -> MembershipManager:
        return MembershipManager(
            local_member=local_member,
            raft_id=self._raft_id,
            raft=self._raft,
            proposals=self._proposals,
            leadership=self._leadership,
            inbound=self.inbound,
            member_table=lambda: self._applier.member_table,
            wake=self._driver.wake,
            count_bytes_after=self._count_bytes_after,
            get_election_timeout_s=lambda: self._timing.election_ticks * self._settings.tick_s,
            clock=self._clock,
            settings=self._settings,
        )

    # Lifecycle

    def report_boot(self) -> None:
        """Report, before `run`, that the machine has started, possibly from an old disk.

        Even an only voter then waits a moment, since the cluster may have grown meanwhile.
        """
        self._is_after_boot = True
        self._raft.report_boot(round(_BOOT_DELAY_S / self._settings.tick_s))

    async def run(self) -> None:
        """Run the member until cancelled.

        Errors:  LogFailed, LogDamaged, LogForked and others that make it unsafe to continue: the
                 process must exit.
        """
        self._failure = asyncio.get_running_loop().create_future()
        try:
            async with asyncio.TaskGroup() as group:
                self._group = group
                await self._restore_on_start()
                group.create_task(self._transport.run(self), name="raft.peers")
                group.create_task(self._writer.run(), name="raft.writer")
                group.create_task(self._snapshots.run(), name="raft.snapshots")
                group.create_task(self._run_ticker(), name="raft.ticks")
                group.create_task(self.membership.run(), name="raft.membership")
                group.create_task(self._disk.run_probes(), name="raft.disk_probes")
                group.create_task(self._disk.run_transfers(self.membership), name="raft.transfers")
                self._started.set()
                await self._failure
        except BaseExceptionGroup as errors:
            raise unwrap_group(errors) from errors
        finally:
            self._group = None
            self._driver.stop()
            self._proposals.abandon()

    async def wait_started(self) -> None:
        """Wait until the stored state is restored and this member takes part in the cluster."""
        await self._started.wait()

    async def wait_replayed(self) -> None:
        """Wait until all entries known to be committed are applied. No leader is required."""
        await self._barriers.wait_applied(self.status().commit_index)

    def store_commit_index(self) -> None:
        """Persist the commit index, so that a restart restores the state even without a leader."""
        self._writer.store_commit_index()

    # Implementation of `Proposer`

    async def propose(self, data: bytes) -> int:
        """Propose a command; return its log index once it is committed and applied locally.

        Errors:  NotDone (including NotLeader): the command was not applied, and may be retried.
                 ProposalTooLarge: it was not applied. OutcomeUnknown: it may have been applied, or
                 may be applied later; this also holds if the caller is cancelled.
        """
        if not self._leadership.state.is_ready_leader:
            raise NotLeader
        try:
            entry_id = self._raft.propose(data)
        except ProposalDropped as error:
            raise NotDone(error.message) from error
        assert entry_id is not None, "proposals are not forwarded"
        outcome = self._proposals.wait(entry_id)
        self._appends.count_proposal(self._clock.now_s())
        self._driver.process_now()
        return await outcome

    async def read_barrier(self) -> None:
        """Wait until everything committed before the call has been applied locally.

        Errors:  NoLeader if there is no leader within `read_timeout_s`; Overloaded, after a much
                 longer timeout, if there is a leader but the read does not complete; DiskHung.
        """
        # A leader is ready once it has applied an entry of its own term. Only then is it sure to
        # know of every entry committed in earlier terms.
        if not (self._leadership.state.is_ready_leader and self._raft.is_caught_up_sole_voter()):
            await self._barriers.wait(self._clock.now_s())

    # Leadership and status

    @property
    def is_leader(self) -> bool:
        """Whether this manager is the leader, and has applied all entries of earlier terms."""
        return self._leadership.state.is_ready_leader

    @property
    def leader_id(self) -> int:
        """Raft id of the leader; NONE when no leader is known. Any thread may read it."""
        return self._leadership.state.leader

    @property
    def leader_address(self) -> str | None:
        """Address of the leader; None when no leader is known."""
        return self.inbound.address(self._leadership.state.leader)

    @property
    def extra_election_timeout_s(self) -> float:
        """Extra time, beyond the default, that may pass before an election starts."""
        return self._timing.extension_s

    @property
    def heartbeat_interval_s(self) -> float:
        """The time between a leader's heartbeats. Any thread may read it."""
        return self._timing.heartbeat_ticks * self._settings.tick_s

    def count_slow_link_bytes(self) -> int:
        """Return a byte counter that increases while entries or a snapshot arrive slowly."""
        return self.inbound.slowly_received_bytes

    def watch_leader(self) -> AsyncIterator[LeaderState]:
        """Yield the current leader state, then each change."""
        return self._leadership.changes()

    async def wait_leader_lost(self, address: str) -> None:
        """Wait until the manager at this address is no longer the leader."""
        async for _ in self._leadership.changes():
            if self.leader_address != address:
                return

    def status(self) -> ConsensusStatus:
        """Return this member's view of itself and the others."""
        leader_link = self._links.get(self.leader_id)
        return ConsensusStatus(
            raft_id=self._raft_id,
            raft=self._raft.status(),
            leader_state=self._leadership.state,
            members=tuple(self.membership.list_local()),
            snapshot_index=self._snapshots.current.meta.index,
            leader_round_trip_s=leader_link.round_trip_s if leader_link else 0.0,
            saturated_peers=self._link_history.list_saturated_peers(),
            deposition_ages_s=self._link_history.list_leadership_loss_ages_s(self._clock.now_s()),
            is_disk_hung=self._disk.is_hung,
        )

    async def take_snapshot(self) -> None:
        """Take a snapshot now, and compact the log."""
        await self._snapshots.take()

    def set_retention(self, *, snapshot_entries: int, trailing_entries: int) -> None:
        """Set the number of entries between snapshots, and of entries retained after compaction.

        A value of 0 leaves that setting unchanged.
        """
        self._snapshots.set_retention(snapshot_entries, trailing_entries)

    def set_ticks(self, *, election_tick: int, heartbeat_tick: int) -> None:
        """Apply the `ElectionTick` and `HeartbeatTick` of the swarm's spec."""
        self._spec_ticks, previous = (election_tick, heartbeat_tick), self._timing
        self._update_timing()
        if self._timing != previous:
            # Persist the commit index, so that these values apply right after a restart.
            self.store_commit_index()

    async def reseal(self) -> None:
        """Re-encrypt the log with the newest data key; older keys are not needed afterwards."""
        await self._storage.reseal()

    # Implementation of `TransportEvents`

    def on_unreachable(self, raft_id: int) -> None:
        """Report to the Raft core that messages to a member were lost."""
        if raft_id == self.leader_id and self._timing.extension_s:
            return  # disconnects are common on a poor link, so do not campaign early
        self._raft.report_unreachable(raft_id)
        self._driver.wake()

    def on_removed(self) -> None:
        """Stop participating: another member reported that this one was removed."""
        self.inbound.deactivate()
        self._mark_removed()

    # Callbacks between the components

    def _mark_removed(self) -> None:
        if not self.removed.is_set():
            log.warning("raft.removed", raft_id=self._raft_id)
            self.removed.set()

    async def _restore_on_start(self) -> None:
        snapshot = self._snapshots.current
        if snapshot.chunk_count:
            await self._restore(snapshot)
        self._cache.set_snapshot_callbacks(self._is_snapshot_outdated, self._snapshots.request)
        self._driver.wake()

    async def _run_ticker(self) -> None:
        """Tick the Raft core periodically; ticks missed during a process stall are skipped."""
        next_sample_s = 0.0
        while True:
            tick_s = await self._wait_for_tick()
            now_s = self._clock.now_s()
            if now_s >= next_sample_s:
                next_sample_s = now_s + _LINK_SAMPLE_S
                self._links = self._transport.sample_links()
                self._link_history.record_links(self._links, now_s)
                self._update_timing()
                self.membership.record_progress(self._timing.extension_s)
            self.inbound.report_partial_messages()
            if not self.removed.is_set():  # a removed member starts no elections
                self._driver.tick()
            self._proposals.tick(now_s)
            self._barriers.tick(now_s)
            self._disk.tick(tick_s)
            if self._disk.is_hung:
                self._barriers.fail_unapplied_reads()

    async def _wait_for_tick(self) -> float:
        """Wait for the next tick, and return its length.

        A leader without peers sends no heartbeats and holds no elections, so its ticks are long.
        """
        is_alone = len(self._applier.member_table.members) == 1
        if is_alone and self.is_leader and not self._disk.is_hung:
            members_changed = self._members_changed.subscribe()
            await wait_first(wait_for_poll(self._clock, _LONE_TICK_S), members_changed)
            if members_changed.cancelled():
                return _LONE_TICK_S
        await self._clock.sleep(self._settings.tick_s)
        return self._settings.tick_s

    def _update_timing(self) -> None:
        """Scale the timers to the RTT of the link to the leader, or else of the slowest link."""
        leader_link = self._links.get(self.leader_id)
        links = [leader_link] if leader_link else self._links.values()
        round_trips_s = [link.round_trip_s for link in links]
        timing = compute_timing(self._settings, *self._spec_ticks, round_trips_s=round_trips_s)
        if timing != self._timing:
            self._timing = timing
            self._raft.set_timing(timing.election_ticks, timing.heartbeat_ticks)
            self._barriers.extension_s = timing.extension_s

    def _count_bytes_after(self, index: int) -> int:
        after = max(index, self._cache.first_index() - 1)
        return self._cache.size_between(after, self._cache.last_index())

    async def _restore(self, snapshot: StoredSnapshot) -> None:
        chunks = [chunk async for chunk in self._snapshots.read_chunks(snapshot)]
        install = await asyncio.to_thread(self._state_machine.load, chunks)
        install(snapshot.meta.index)
        self._applier.on_restored(snapshot.meta, decode_member_table(snapshot.encoded_member_table))
        await self._snapshots.on_restored(snapshot, sum(map(len, chunks)))

    def _capture_state(self) -> tuple[SnapshotMeta, MemberTable, Iterator[bytes]]:
        return (
            self._applier.last_applied,
            self._applier.member_table,
            self._state_machine.snapshot(),
        )

    def _is_snapshot_outdated(self, snapshot: Snapshot) -> bool:
        in_snapshot = set(all_members(snapshot.meta.conf))
        return not in_snapshot.issuperset(self._applier.member_table.members)

    def _deliver(self, message: Message) -> None:
        self._driver.deliver(message)

    def _receive(self, messages: Sequence[Message]) -> None:
        if self._applier.last_applied.index < self._stored_conf_index:
            return  # the sender may turn out to be removed, and to have another history
        if self._disk.is_hung:
            messages = [message for message in messages if message.kind not in _REPEATED_KINDS]
        self._driver.receive(messages)

    def _on_written(self) -> None:
        self._disk.record_write()
        self._driver.process_now()

    def _send(self, message: Message) -> None:
        if message.kind is MessageKind.SNAPSHOT:
            if self._group is not None:
                task = self._group.create_task(
                    self._send_snapshot(message), name="raft.send_snapshot"
                )
                self._snapshot_senders.add(task)
                task.add_done_callback(self._snapshot_senders.discard)
        else:
            self._appends.send(message)

    async def _send_snapshot(self, message: Message) -> None:
        assert message.snapshot is not None
        is_sent = False
        async with self._snapshots.pin() as (stored, chunks):
            if stored.meta == message.snapshot.meta:
                try:
                    await self._transport.send_snapshot(message, chunks)
                    is_sent = True
                except SnapshotNotSent as error:
                    log.info("raft.snapshot_not_sent", peer=message.to, reason=error.message)
        self._raft.report_snapshot(message.to, is_sent)
        self._driver.wake()

    def _on_ready_state(self, ready: Ready) -> None:
        now_s = self._clock.now_s()
        if soft_state := ready.soft_state:
            term = self._raft.status().hard_state.term
            if self._leadership.on_role_change(term, soft_state.leader, soft_state.role):
                self._on_leadership_lost(now_s)
            if soft_state.role is RaftRole.LEADER:
                self.membership.on_elected()
            else:
                self._stop_replicating()
            log.info("raft.role", role=soft_state.role, term=term, leader=soft_state.leader)
        if ready.read_states:
            self._barriers.on_read_states(ready.read_states, now_s)

    def _on_leadership_lost(self, now_s: float) -> None:
        timeout_s = self._settings.outcome_timeout_s + self._timing.extension_s
        self._proposals.on_leadership_lost(now_s + timeout_s)
        if not self.membership.is_transferring:
            self._link_history.record_leadership_loss(now_s)

    def _stop_replicating(self) -> None:
        """Drop queued appends and snapshots, whose delivery would delay the next election."""
        self._transport.drop_appends()
        while self._snapshot_senders:
            self._snapshot_senders.pop().cancel()

    def _on_applied(self, last_applied: SnapshotMeta, total_bytes: int) -> None:
        self._leadership.on_applied(last_applied.term)
        self._snapshots.on_applied(last_applied.index, total_bytes)
        may_hurry = self._is_only_voter and not self._is_after_boot
        if may_hurry and not self._leadership.state.is_ready_leader:
            self._campaign_as_only_voter()

    def _on_member_table(self, member_table: MemberTable) -> None:
        self.inbound.on_member_table(member_table)
        self._members_changed.notify()
        self._is_only_voter = self._raft.status().conf.voters == (self._raft_id,)
        if self._raft_id in member_table.removed:
            self._mark_removed()

    def _campaign_as_only_voter(self) -> None:
        """Start an election without waiting for a timeout: no other member has a vote."""
        if self._raft.status().soft_state.role is RaftRole.FOLLOWER:
            self._raft.campaign()
            self._driver.wake()

    def _request_read_index(self, context: bytes) -> None:
        self._raft.read_index(context)
        self._driver.process_now()

    def _on_failure(self, error: BaseException) -> None:
        log.critical("raft.failed", reason=repr(error))
        if self._failure is not None and not self._failure.done():
            self._failure.set_exception(error)


def _find_last_conf_change(stored: StoredLog) -> int:
    """Return the index of the last stored conf change that is committed; 0 for none."""
    changes = (entry.index for entry in stored.entries if entry.kind is EntryKind.CONF_CHANGE)
    return max((index for index in changes if index <= stored.hard_state.commit), default=0)


def _build_raft_config(
    raft_id: int, random_below: Callable[[int], int], settings: ConsensusSettings
) -> MemberConfig:
    return MemberConfig(
        id=raft_id,
        random_below=random_below,
        election_ticks=settings.election_ticks,
        heartbeat_ticks=settings.heartbeat_ticks,
        max_probe_bytes=settings.max_probe_bytes,
        max_inflight_bytes=settings.max_inflight_bytes,
        max_uncommitted_bytes=settings.max_uncommitted_bytes,
        max_entry_bytes=settings.max_entry_bytes,
        thrifty_reads=True,
        async_storage_writes=True,
        forward_proposals=False,
    )

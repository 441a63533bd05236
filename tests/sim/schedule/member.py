"""One simulated member: a core, its driver, its disk and state machine; it can crash anywhere."""

from __future__ import annotations

import contextlib
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from random import Random

from msgspec.structs import replace

from manager.raft.core.config import MemberConfig
from manager.raft.core.errors import MessageRefused, ProposalDropped
from manager.raft.core.messages import (
    LOCAL_APPEND,
    LOCAL_APPLY,
    Entry,
    EntryKind,
    HardState,
    Message,
    MessageKind,
    Snapshot,
    decode_conf_change,
)
from manager.raft.core.raft import Raft
from manager.raft.core.ready import Ready
from manager.raft.core.status import RaftRole
from manager.raft.core.storage import MemoryLog
from tests.sim.schedule.disk import Disk, DiskFailed, LocalSnapshot, Write, apply_write, copy_log
from tests.sim.schedule.machine import Machine
from tests.sim.schedule.oracle import Oracle


@dataclass(frozen=True, slots=True)
class DriverOptions:
    """Options of the driver. False for the last two is a bug that the checks must detect."""

    is_async: bool = False
    snapshot_every: int = 20
    keep_entries: int = 5
    persists_votes: bool = True
    syncs_before_sending: bool = True


class Member:
    """A simulated process that handles ticks, messages and work between `start` and `crash`."""

    def __init__(
        self,
        number: int,
        disk: Disk,
        driver: DriverOptions,
        oracle: Oracle,
        random: Random,
        send: Callable[[Message], None],
    ) -> None:
        self.number = number
        self.disk = disk
        self.machine = Machine()
        self.driver = driver
        self.role = RaftRole.FOLLOWER
        self.own_keys: set[bytes] = set()
        self.reads: dict[bytes, int] = {}
        self._oracle = oracle
        self._random = random
        self._send = send
        self._raft: Raft | None = None
        self._may_have_work = False
        self._term = self._commit = 0
        self._stable = MemoryLog()
        self._view = MemoryLog()
        self._work: Iterator[None] | None = None
        self._appends: deque[Message] = deque()
        self._is_written = False
        self._applies: deque[Message] = deque()

    @property
    def raft(self) -> Raft | None:
        """The core, or None if the process is down. Any access may give the core new work."""
        self._may_have_work = True
        return self._raft

    @property
    def is_up(self) -> bool:
        """Whether the process runs."""
        return self._raft is not None

    def start(self) -> None:
        """Start from the state on disk."""
        self._stable = self.disk.read()
        self._view = copy_log(self._stable)
        hard_state, conf = self._stable.initial_state()
        self._oracle.check_restart(self.number, hard_state)
        self._term, self._commit = hard_state.term, hard_state.commit
        snapshot = self._stable.snapshot()
        self.machine = Machine()
        self.machine.restore(snapshot.data, conf)
        self.role = RaftRole.FOLLOWER
        config = MemberConfig(
            id=self.number,
            random_below=self._random.randrange,
            applied=snapshot.meta.index,
            max_message_bytes=200,
            max_probe_bytes=100 if self.driver.is_async else 0,
            max_inflight_messages=4,
            thrifty_reads=self.driver.is_async,  # as a manager combines them
            async_storage_writes=self.driver.is_async,
            step_down_on_removal=False,
        )
        self._raft = Raft(config, self._stable)
        self._may_have_work = True

    def crash(self, surviving: int) -> None:
        """Lose all memory, and the unsynced transactions except the first `surviving`."""
        self._raft = None
        self.disk.crash(surviving)
        self._work = None
        self._is_written = False
        self._appends.clear()
        self._applies.clear()
        self.own_keys.clear()
        self.reads.clear()

    def tick(self) -> None:
        """Advance by one tick; a leader that was removed transfers leadership.

        If it stepped down at once, a voter that has not heard of the commit could depend on the
        vote of this member, whose log may be longer.
        """
        if self.raft is None:
            return
        self.raft.tick()
        voters = self.machine.conf.voters
        if self.role is RaftRole.LEADER and voters and self.number not in voters:
            self.raft.transfer_leader(self._random.choice(voters))

    def deliver(self, message: Message) -> None:
        """Process a message; an invalid one changes nothing."""
        if self.raft is None:
            return
        before = _terms_of(self.raft) if message.kind is MessageKind.APPEND else None
        try:
            self.raft.step(message)
        except (MessageRefused, ProposalDropped):
            return
        if before is not None:
            self._oracle.check_truncation(message, before, self.raft.status().last_index)

    def work(self) -> None:
        """Do one step of the pending work; a crash may come before the next step.

        An idle core creates no work by itself, so it is not polled again until `raft` is accessed.
        """
        if self._raft is None or not self._may_have_work:
            return
        try:
            if self.driver.is_async:
                self._may_have_work = self._work_async(self._raft)
            else:
                if self._work is None:
                    self._may_have_work = self._raft.has_ready()
                    self._work = self._process_ready(self._raft) if self._may_have_work else None
                if self._work is not None and next(self._work, self) is self:
                    self._work = None
        except DiskFailed:
            self.crash(self._random.randrange(self.disk.unsynced + 1))

    # --- synchronous storage

    def _process_ready(self, raft: Raft) -> Iterator[None]:
        ready = raft.ready()
        write = self._record_ready(ready)
        if not self.driver.syncs_before_sending:
            self._send_all(ready.messages)
        if write != Write():
            self.disk.write(write)
            yield
            if ready.must_sync or write.snapshot is not None:
                self.disk.sync()
                yield
            apply_write(self._stable, write)
        if self.driver.syncs_before_sending:
            self._send_all(ready.messages)
            yield
        self._restore(ready.snapshot)
        self._apply_all(raft, ready.committed)
        raft.advance()
        self._snapshot_if_due()

    # --- asynchronous storage

    def _work_async(self, raft: Raft) -> bool:
        """Do one step of a random worker; return False if all are idle."""
        choices = [self._append_one] if self._appends else []
        if self._applies:
            choices.append(self._apply_one)
        if raft.has_ready():
            choices.append(self._dispatch_ready)
        if choices:
            self._random.choice(choices)(raft)
        return bool(choices)

    def _dispatch_ready(self, raft: Raft) -> None:
        ready = raft.ready()
        self._record_ready(ready)
        for message in ready.messages:
            if message.to == LOCAL_APPEND:
                self._appends.append(message)
            elif message.to == LOCAL_APPLY:
                self._applies.append(message)
            else:
                self._send_all((message,))

    def _append_one(self, raft: Raft) -> None:
        """Write the next message, or sync the written one and then respond."""
        message = self._appends[0]
        write = Write(self._to_stored(message.get_hard_state()), message.snapshot, message.entries)
        if not self._is_written:
            self._is_written = True
            self.disk.write(write)
            if not self.driver.syncs_before_sending:
                self._respond(raft, message)
            return
        self._is_written = False
        self._appends.popleft()
        if message.responses:
            self.disk.sync()
        apply_write(self._stable, write)
        self._restore(message.snapshot)
        if self.driver.syncs_before_sending:
            self._respond(raft, message)

    def _apply_one(self, raft: Raft) -> None:
        message = self._applies.popleft()
        self._apply_all(raft, message.entries)
        self._respond(raft, message)
        self._snapshot_if_due()

    def _respond(self, raft: Raft, message: Message) -> None:
        for response in message.responses:
            if response.to == self.number:
                with contextlib.suppress(MessageRefused):  # it was removed meanwhile
                    raft.step(response)
            else:
                self._send_all((response,))

    # --- shared by both

    def _to_stored(self, hard_state: HardState | None) -> HardState | None:
        is_complete = hard_state is None or self.driver.persists_votes
        return hard_state if is_complete else replace(hard_state, vote=0)

    def _record_ready(self, ready: Ready) -> Write:
        """Report a Ready to the oracle; return the write that it needs."""
        hard_state = self._to_stored(ready.hard_state)
        write = Write(hard_state, ready.snapshot, ready.entries)
        apply_write(self._view, write)
        self._oracle.check_written(self._view, ready.entries)
        if hard_state is not None:
            self._term = hard_state.term
            self._oracle.check_commit_index(
                self.number, self._commit, hard_state.commit, self._view
            )
            self._commit = hard_state.commit
        self._oracle.check_committed(self.number, self._term, ready.committed)
        if ready.soft_state is not None:
            self.role = ready.soft_state.role
        if self.role is RaftRole.LEADER:
            self._oracle.check_leader(self.number, self._term, self._view)
        for read in ready.read_states:
            self._oracle.check_read(self.reads.pop(read.context, 0), read.index)
        return write

    def _send_all(self, messages: Sequence[Message]) -> None:
        for message in messages:
            self._oracle.record_sent(message)
            self._send(message)

    def _restore(self, snapshot: Snapshot | None) -> None:
        if snapshot is not None:
            self.machine.restore(snapshot.data, snapshot.meta.conf)
            self._oracle.check_applied(self.number, self.machine.state)

    def _apply_all(self, raft: Raft, entries: Sequence[Entry]) -> None:
        for entry in entries:
            if entry.index <= self.machine.state.index:
                continue  # a snapshot that covers it arrived meanwhile
            self.machine.apply(entry)
            if entry.kind is EntryKind.CONF_CHANGE:
                self.machine.conf = raft.apply_conf_change(decode_conf_change(entry.data))
                self._oracle.check_conf_change(entry.index, self.machine.conf)
            if entry.key in self.own_keys:
                self._oracle.acknowledged.add(entry.key)
        if entries:
            self._oracle.check_applied(self.number, self.machine.state)

    def _snapshot_if_due(self) -> None:
        """Take a snapshot periodically, and whenever the configuration has changed.

        A member ignores a snapshot from before it was added.
        """
        index, meta = self.machine.state.index, self._stable.snapshot().meta
        if index - meta.index < self.driver.snapshot_every and self.machine.conf == meta.conf:
            return
        local_snapshot = LocalSnapshot(
            index, self.machine.conf, self.machine.encode(), self.driver.keep_entries
        )
        write = Write(local_snapshot=local_snapshot)
        self.disk.write(write)
        self.disk.sync()
        apply_write(self._stable, write)
        apply_write(self._view, write)


def _terms_of(raft: Raft) -> dict[int, int]:
    """Return the terms of the core's own log by index; the driver's copy lags until `ready`."""
    log = raft._state.log
    return {index: log.term(index) for index in range(log.first_index() - 1, log.last_index() + 1)}

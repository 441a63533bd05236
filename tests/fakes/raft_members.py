"""Raft members without I/O, driven synchronously by a test."""

from __future__ import annotations

import contextlib
from collections.abc import Callable
from typing import Any

from manager.raft.core.config import MemberConfig
from manager.raft.core.errors import MessageRefused
from manager.raft.core.messages import (
    ConfState,
    Entry,
    EntryKind,
    HardState,
    Message,
    MessageKind,
    Snapshot,
    SnapshotMeta,
    decode_conf_change,
)
from manager.raft.core.raft import Raft
from manager.raft.core.ready import Ready
from manager.raft.core.status import MemberStatus, RaftRole
from manager.raft.core.storage import MemoryLog


def make_member(
    id_: int = 1, voters: tuple[int, ...] = (1, 2, 3), log: MemoryLog | None = None, **options: Any
) -> Raft:
    """Return a member that starts from a log, or from a snapshot of one entry in term 1."""
    settings: dict[str, Any] = {"random_below": lambda _limit: 0, "pre_vote": False}
    return Raft(MemberConfig(id=id_, **(settings | options)), log or initial_log(voters))


def initial_log(voters: tuple[int, ...], learners: tuple[int, ...] = ()) -> MemoryLog:
    """Return a log that starts after entry 1 of term 1, so the first election is for term 2."""
    conf = ConfState(voters=voters, learners=learners)
    meta = SnapshotMeta(index=1, term=1, conf=conf)
    return MemoryLog(HardState(term=1, commit=1), Snapshot(meta=meta))


def message(kind: MessageKind, **fields: Any) -> Message:
    """Return a message; by default from member 2 to member 1 in term 2."""
    defaults: dict[str, Any] = {"to": 1, "sender": 2, "term": 2}
    return Message(kind=kind, **(defaults | fields))


def append(prev: tuple[int, int], *terms: int, **fields: Any) -> Message:
    """Return an append of entries of these terms after (term, index)."""
    term, index = prev
    entries = tuple(
        Entry(term=entry_term, index=index + offset)
        for offset, entry_term in enumerate(terms, start=1)
    )
    return message(MessageKind.APPEND, log_term=term, index=index, entries=entries, **fields)


class SingleMember:
    """One Raft member; the test acts as its peers."""

    def __init__(self, log: MemoryLog | None = None, **options: Any) -> None:
        self.log = log or initial_log((1, 2, 3))
        self.raft = make_member(log=self.log, **options)

    def drain(self) -> list[Message]:
        """Process all pending `Ready` batches; return the messages to peers."""
        sent: list[Message] = []
        while self.raft.has_ready():
            ready = self.raft.ready()
            _store(self.log, ready)
            sent += ready.messages
            self.raft.advance()
        return sent

    def step(self, *messages: Message) -> list[Message]:
        """Deliver messages to the member; return the messages that it sends."""
        for incoming in messages:
            self.raft.step(incoming)
        return self.drain()

    def become_leader(self) -> list[Message]:
        """Win an election with the vote of member 2; return the messages sent."""
        self.raft.campaign()
        self.drain()
        return self.step(message(MessageKind.VOTE_REPLY, term=self.status().hard_state.term))

    def status(self) -> MemberStatus:
        """Return the member's status."""
        return self.raft.status()


def _store(log: MemoryLog, ready: Ready) -> None:
    if ready.hard_state:
        log.set_hard_state(ready.hard_state)
    if ready.snapshot:
        log.apply_snapshot(ready.snapshot)
    log.append(ready.entries)


class RaftGroup:
    """A Raft cluster. Messages are delivered in order, unless `is_lost` drops them.

    A member creates a snapshot after each membership change, unless its log still has entry 1.
    """

    def __init__(self, *, voters: int = 3, learners: tuple[int, ...] = (), **options: Any) -> None:
        ids = tuple(range(1, voters + 1))
        self.options = options
        self.logs = {id_: initial_log(ids, learners) for id_ in ids + learners}
        self.members = {id_: make_member(id_, log=log, **options) for id_, log in self.logs.items()}
        self.applied: dict[int, list[Entry]] = {id_: [] for id_ in self.members}
        self.reads: dict[int, list[tuple[int, bytes]]] = {id_: [] for id_ in self.members}
        self.sent: list[Message] = []
        self.creates_snapshots = True
        self.is_lost: Callable[[Message], bool] = lambda _message: False

    def __getitem__(self, id_: int) -> Raft:
        return self.members[id_]

    def add(self, id_: int, log: MemoryLog | None = None) -> None:
        """Add a member with the given log, or with an empty log."""
        self.logs[id_] = log or MemoryLog()
        self.members[id_] = make_member(id_, log=self.logs[id_], **self.options)
        self.applied[id_] = []
        self.reads[id_] = []

    def restart(self, id_: int) -> None:
        """Restart a member from its log."""
        self.members[id_] = make_member(id_, log=self.logs[id_], **self.options)
        self.applied[id_] = []

    def isolate(self, *ids: int) -> None:
        """Drop all messages from and to these members."""
        self.is_lost = lambda sent: sent.sender in ids or sent.to in ids

    def heal(self) -> None:
        """Stop dropping messages."""
        self.is_lost = lambda _message: False

    def elect(self, id_: int) -> None:
        """Let a member win an election."""
        self[id_].campaign()
        self.settle()
        assert self[id_].status().soft_state.role is RaftRole.LEADER

    def tick(self, id_: int, count: int = 1) -> None:
        """Tick one member, and deliver all resulting messages."""
        for _ in range(count):
            self[id_].tick()
            self.settle()

    def settle(self) -> None:
        """Process `Ready` batches until no member has any."""
        while sum(self._process_ready(id_) for id_ in list(self.members)):
            pass

    def leaders(self) -> list[int]:
        """Return the members that consider themselves leader."""
        return [
            id_
            for id_, member in self.members.items()
            if member.status().soft_state.role is RaftRole.LEADER
        ]

    def data(self, id_: int) -> list[bytes]:
        """Return the commands that a member applied."""
        return [
            entry.data
            for entry in self.applied[id_]
            if entry.data and entry.kind is EntryKind.NORMAL
        ]

    def _process_ready(self, id_: int) -> bool:
        member = self.members[id_]
        if not member.has_ready():
            return False
        ready = member.ready()
        _store(self.logs[id_], ready)
        for entry in ready.committed:
            self.applied[id_].append(entry)
            if entry.kind is EntryKind.CONF_CHANGE:
                conf = member.apply_conf_change(decode_conf_change(entry.data))
                if self.creates_snapshots and self.logs[id_].first_index() > 1:
                    self.logs[id_].create_snapshot(entry.index, conf, b"")
        self.reads[id_] += [(read.index, read.context) for read in ready.read_states]
        member.advance()
        for outgoing in ready.messages:
            self.sent.append(outgoing)
            if not self.is_lost(outgoing) and outgoing.to in self.members:
                with contextlib.suppress(MessageRefused):
                    self.members[outgoing.to].step(outgoing)
        return True

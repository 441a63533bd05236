"""Validation of incoming messages, and of storage at startup."""

from __future__ import annotations

from typing import Any

import pytest

from manager.raft.core.errors import LogCorrupt, MessageRefused
from manager.raft.core.messages import (
    LOCAL_APPEND,
    ConfState,
    Entry,
    EntryId,
    HardState,
    MessageKind,
    Snapshot,
    SnapshotMeta,
)
from manager.raft.core.storage import MemoryLog
from tests.fakes.raft_members import SingleMember, append, make_member, message

_VOTERS = ConfState(voters=(1, 2, 3))


def _snapshot(index: int, term: int, conf: ConfState = _VOTERS) -> Snapshot:
    return Snapshot(meta=SnapshotMeta(index=index, term=term, conf=conf))


@pytest.mark.parametrize(
    ("kind", "fields"),
    [
        (MessageKind.HEARTBEAT, {"to": 3}),
        (MessageKind.HEARTBEAT, {"sender": 0}),
        (MessageKind.HEARTBEAT, {"sender": LOCAL_APPEND}),
        (MessageKind.HEARTBEAT, {"term": 0}),
        (MessageKind.VOTE, {"term": 0}),
        (MessageKind.PROPOSE, {"term": 2, "entries": (Entry(data=b"x"),)}),
        (MessageKind.PROPOSE, {"term": 0}),
        (MessageKind.APPEND_REPLY, {"sender": 9}),
        (MessageKind.VOTE_REPLY, {"sender": 9, "term": 9}),
        (MessageKind.STORAGE_APPEND, {}),
        (MessageKind.STORAGE_APPEND_REPLY, {"index": 1, "log_term": 1}),
        (MessageKind.STORAGE_APPLY_REPLY, {"entries": (Entry(term=1, index=1),)}),
        (MessageKind.STORAGE_APPLY_REPLY, {"sender": LOCAL_APPEND}),
        (MessageKind.SNAPSHOT, {}),
        (MessageKind.SNAPSHOT, {"snapshot": Snapshot()}),
        (MessageKind.SNAPSHOT, {"snapshot": _snapshot(5, 3)}),
        (
            MessageKind.SNAPSHOT,
            {"snapshot": _snapshot(5, 1, ConfState(voters=(1,), learners=(1,)))},
        ),
        (MessageKind.APPEND, {"log_term": 1, "index": 1, "entries": (Entry(term=1, index=3),)}),
        (MessageKind.APPEND, {"log_term": 1, "index": 1, "entries": (Entry(term=3, index=2),)}),
        (MessageKind.APPEND, {"log_term": 2, "index": 1, "entries": (Entry(term=1, index=2),)}),
    ],
)
def test_invalid_message_is_rejected_and_changes_nothing(
    kind: MessageKind, fields: dict[str, Any]
) -> None:
    """Even the term is unchanged, although some messages carry a newer one."""
    lone = SingleMember()
    before = lone.status()

    with pytest.raises(MessageRefused):
        lone.raft.step(message(kind, **fields))

    assert before == lone.status()
    assert not lone.raft.has_ready()


def test_second_leader_of_a_term_is_refused() -> None:
    """A term has at most one leader; a second one is a bug that must not spread."""
    lone = SingleMember()
    lone.step(append((1, 1), 2))

    with pytest.raises(MessageRefused, match="3 claims to lead term 2, which 2 leads"):
        lone.raft.step(append((1, 1), 2, 2, sender=3))

    assert lone.status().last_index == 2


def _entries(*terms: int, first: int = 1) -> list[Entry]:
    return [Entry(term=term, index=first + offset) for offset, term in enumerate(terms)]


@pytest.mark.parametrize(
    "log",
    [
        MemoryLog(HardState(term=2), _snapshot(5, 1), _entries(1, 1), start=EntryId(0, 0)),
        MemoryLog(HardState(term=2), _snapshot(2, 2), _entries(1, 1), start=EntryId(0, 0)),
        MemoryLog(HardState(term=2), _snapshot(2, 1), _entries(1, first=5), start=EntryId(1, 4)),
        MemoryLog(HardState(term=2, commit=4), entries=_entries(1, 1, 2)),
        MemoryLog(HardState(term=1), entries=_entries(1, 1, 2)),
        MemoryLog(HardState(), entries=_entries(1)),
        MemoryLog(HardState(), _snapshot(2, 3)),
        MemoryLog(HardState(term=2), _snapshot(2, 3)),
        MemoryLog(HardState(term=2), entries=_entries(2, 1)),
        MemoryLog(HardState(term=2), _snapshot(2, 1, ConfState(voters=(1,), learners=(1,)))),
    ],
    ids=[
        "ends before the snapshot",
        "another term than the snapshot",
        "begins after the snapshot",
        "ends before the commit index",
        "term of an entry was never reached",
        "hard state is lost",
        "hard state is lost, all is in the snapshot",
        "term of the snapshot was never reached",
        "terms decrease",
        "invalid configuration",
    ],
)
def test_inconsistent_storage_is_rejected(log: MemoryLog) -> None:
    """Dropping the inconsistent parts could drop acknowledged entries."""
    before = (log.first_index(), log.last_index(), log.snapshot(), log.initial_state())

    with pytest.raises(LogCorrupt, match="contradicts itself"):
        make_member(log=log)

    assert before == (log.first_index(), log.last_index(), log.snapshot(), log.initial_state())


def test_applied_index_above_commit_index_is_rejected() -> None:
    """The state machine would be ahead of the log."""
    with pytest.raises(LogCorrupt, match="3 was applied, and only 2 committed"):
        make_member(
            log=MemoryLog(HardState(term=1, commit=2), entries=_entries(1, 1, 1)), applied=3
        )


def test_snapshot_proves_a_commit_that_was_not_stored() -> None:
    """The commit index may be lost in a crash; the snapshot restores it."""
    log = MemoryLog(HardState(term=1), _snapshot(2, 1), _entries(1, 1, 1), start=EntryId(0, 0))

    status = make_member(log=log).status()

    assert (status.hard_state.commit, status.applied, status.last_index) == (2, 2, 3)

"""Ready batches, with synchronous and asynchronous storage."""

from __future__ import annotations

import pytest

from manager.raft.core.messages import (
    LOCAL_APPEND,
    LOCAL_APPLY,
    HardState,
    Message,
    MessageKind,
    Snapshot,
    SnapshotMeta,
)
from manager.raft.core.raft import Raft
from manager.raft.core.ready import Ready
from tests.fakes.raft_members import SingleMember, append, initial_log, make_member, message


def _kinds(ready: Ready) -> list[MessageKind]:
    return [raft_message.kind for raft_message in ready.messages]


def _finish_write(member: Raft, log_message: Message) -> None:
    """Deliver a storage worker's responses."""
    for response in log_message.responses:
        if response.to == 1:
            member.step(response)


def _follower() -> Raft:
    return make_member(log=initial_log((1, 2, 3)), async_storage_writes=True)


def test_new_member_has_no_ready() -> None:
    lone = SingleMember()

    assert not lone.raft.has_ready()
    assert lone.raft.ready() == Ready()


def test_work_is_returned_only_once() -> None:
    lone = SingleMember()
    lone.raft.step(append((1, 1), 2))

    ready = lone.raft.ready()

    assert ready != Ready()
    assert not lone.raft.has_ready()


def test_ready_before_advance_is_an_assertion_error() -> None:
    lone = SingleMember()
    lone.raft.step(append((1, 1), 2))
    lone.raft.ready()

    with pytest.raises(AssertionError, match="was not called"):
        lone.raft.ready()


@pytest.mark.parametrize(
    ("raft_message", "must_sync"),
    [
        (append((1, 1), 2), True),
        (message(MessageKind.VOTE, log_term=1, index=1), True),
        (message(MessageKind.HEARTBEAT), True),
        (message(MessageKind.HEARTBEAT, term=1, commit=1), False),
    ],
)
def test_entries_votes_and_terms_set_must_sync(raft_message: Message, must_sync: bool) -> None:
    """A commit index does not: it can be recovered."""
    lone = SingleMember()
    lone.log.set_hard_state(HardState(term=1))
    lone = SingleMember(lone.log)

    lone.raft.step(raft_message)

    assert must_sync == lone.raft.ready().must_sync


def test_acknowledgements_are_responses_of_the_storage_append() -> None:
    """They are sent after the write; all other messages are sent immediately."""
    member = _follower()
    member.step(append((1, 1), 2))

    (write,) = member.ready().messages

    assert (write.kind, write.to, write.term) == (MessageKind.STORAGE_APPEND, LOCAL_APPEND, 2)
    assert [entry.index for entry in write.entries] == [2]
    assert [(raft_message.kind, raft_message.to) for raft_message in write.responses] == [
        (MessageKind.APPEND_REPLY, 2),
        (MessageKind.STORAGE_APPEND_REPLY, 1),
    ]


def test_entries_are_applied_only_once_they_are_stored() -> None:
    """The worker that applies may be faster than the one that stores."""
    log = initial_log((1, 2, 3))
    member = make_member(log=log, async_storage_writes=True)
    member.step(append((1, 1), 2, commit=2))
    first = member.ready()
    log.append(first.entries)
    is_applied_early = MessageKind.STORAGE_APPLY in _kinds(first)

    _finish_write(member, first.messages[-1])
    second = member.ready()

    assert not is_applied_early
    assert _kinds(second) == [MessageKind.STORAGE_APPLY]
    assert second.messages[0].to == LOCAL_APPLY
    _finish_write(member, second.messages[0])
    assert member.status().applied == 2


def test_write_of_replaced_entries_confirms_nothing() -> None:
    """The entries that replaced them are still being written."""
    member = _follower()
    member.step(append((1, 1), 2))
    old = member.ready().messages[-1]
    member.step(append((1, 1), 3, term=3, sender=3))
    new = member.ready().messages[-1]

    _finish_write(member, old)
    after_old = len(member._state.log.unstable.entries)
    _finish_write(member, new)

    assert (after_old, len(member._state.log.unstable.entries)) == (1, 0)


def test_write_of_an_older_term_still_confirms_a_snapshot() -> None:
    """A snapshot holds only committed entries, whatever the term."""
    member = _follower()
    snapshot = Snapshot(
        meta=SnapshotMeta(index=9, term=2, conf=initial_log((1, 2, 3)).initial_state()[1])
    )
    member.step(message(MessageKind.SNAPSHOT, snapshot=snapshot))
    write = member.ready().messages[-1]
    member.step(message(MessageKind.HEARTBEAT, term=3, sender=3))

    _finish_write(member, write)

    assert snapshot == write.snapshot
    assert member.status().applied == 9
    assert member._state.log.unstable.snapshot is None


def test_leader_sends_before_it_has_written() -> None:
    """Its followers write at the same time as it does (thesis §10.2.1)."""
    member = make_member(log=initial_log((1, 2, 3)), async_storage_writes=True)
    member.campaign()
    _finish_write(member, member.ready().messages[-1])
    member.step(message(MessageKind.VOTE_REPLY, term=2))

    ready = member.ready()

    assert _kinds(ready) == [MessageKind.APPEND, MessageKind.APPEND, MessageKind.STORAGE_APPEND]
    member.step(message(MessageKind.APPEND_REPLY, term=2, index=2))
    assert member.status().hard_state.commit == 1
    _finish_write(member, ready.messages[-1])
    assert member.status().hard_state.commit == 2


def test_write_without_a_new_hard_state_carries_none() -> None:
    """It leaves the stored hard state unchanged."""
    member = _follower()
    member.step(append((1, 1), 2))
    _finish_write(member, member.ready().messages[-1])
    member.step(append((2, 2), 2))

    write = member.ready().messages[-1]

    assert (write.term, write.vote, write.commit) == (0, 0, 0)

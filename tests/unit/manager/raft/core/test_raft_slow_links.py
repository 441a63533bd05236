"""Raft on slow and broken links: contact, timers that change, and probes."""

from __future__ import annotations

import pytest

from manager.raft.core.messages import MessageKind
from manager.raft.core.status import RaftRole
from tests.fakes.raft_members import RaftGroup, SingleMember, append, message


@pytest.mark.parametrize(("peer", "role"), [(2, RaftRole.FOLLOWER), (3, RaftRole.CANDIDATE)])
def test_only_contact_with_the_leader_delays_a_campaign(peer: int, role: RaftRole) -> None:
    lone = SingleMember()
    lone.step(append((1, 1), 2))

    for _ in range(50):
        lone.raft.report_contact(peer)
        lone.raft.tick()

    assert lone.status().soft_state.role is role


def test_contact_keeps_the_quorum_but_confirms_no_read() -> None:
    group = RaftGroup()
    group.elect(1)
    group.isolate(1)
    group[1].read_index(b"read")

    for _ in range(50):
        group[1].report_contact(2)
        group.tick(1)

    assert (group.leaders(), group.reads[1]) == ([1], [])


def test_new_timing_applies_to_the_running_timer() -> None:
    lone = SingleMember()
    lone.raft.set_timing(election_ticks=30, heartbeat_ticks=1)

    roles = []
    for _ in range(30):
        lone.raft.tick()
        roles.append(lone.status().soft_state.role)

    assert roles == [RaftRole.FOLLOWER] * 29 + [RaftRole.CANDIDATE]


def test_leader_with_a_longer_time_out_serves_no_read_after_it_was_replaced() -> None:
    group = RaftGroup()
    group.elect(1)
    group[1].set_timing(election_ticks=1000, heartbeat_ticks=1)
    group.isolate(1)
    for _ in range(20):
        group.tick(2)
        group.tick(3)
    assert len(group.leaders()) == 2

    group[1].read_index(b"read")
    group.heal()
    group.tick(1)

    assert (len(group.leaders()), group.reads[1]) == (1, [])


def test_large_entry_is_sent_once_however_often_the_probe_is_repeated() -> None:
    lone = SingleMember(max_probe_bytes=100)
    lone.become_leader()
    lone.raft.propose(bytes(1000))

    probes = lone.step(*[message(MessageKind.HEARTBEAT_REPLY)] * 20)
    replies = [message(MessageKind.APPEND_REPLY, index=probe.index) for probe in probes]
    appends = lone.step(*replies, *[message(MessageKind.HEARTBEAT_REPLY)] * 20)

    assert [probe.entries for probe in probes] == [()] * 20
    assert [len(entry.data) for sent in appends for entry in sent.entries] == [0, 1000]


@pytest.mark.parametrize("cut", [{(1, 3)}, {(3, 1)}, {(1, 3), (3, 1)}])
def test_follower_that_alone_is_cut_off_does_not_depose_the_leader(
    cut: set[tuple[int, int]],
) -> None:
    group = RaftGroup(pre_vote=True)
    group.elect(1)
    term = group[1].status().hard_state.term

    for lost in (cut, set()):
        group.is_lost = lambda sent, lost=lost: (sent.sender, sent.to) in lost
        for _ in range(50):
            for sender, to in lost:
                group[sender].report_unreachable(to)
            for member in (3, 2, 1):
                group.tick(member)

    assert group.leaders() == [1]
    assert {group[member].status().hard_state.term for member in (1, 2, 3)} == {term}

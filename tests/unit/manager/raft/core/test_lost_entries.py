"""Members whose disk has gone back to a snapshot."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from manager.raft.core.errors import LogForked, MessageRefused
from manager.raft.core.messages import NO_ENTRY, ConfChange, ConfChangeKind, ConfChangeSingle
from manager.raft.core.messages import MessageKind as Kind
from manager.raft.core.status import RaftRole
from manager.raft.core.storage import MemoryLog
from tests.fakes.raft_members import RaftGroup, SingleMember, append, message
from tests.sim.schedule.disk import copy_log

VALUES = [b"a", b"b", b"c"]


def write(group: RaftGroup, leader: int = 1, values=VALUES) -> None:
    for value in values:
        group[leader].propose(value)
        group.settle()


def boot(group: RaftGroup, id_: int, log: MemoryLog) -> None:
    group.add(id_, log)
    group[id_].report_boot(delay_ticks=0)


def lose_writes(voters: int = 3, absent: tuple[int, ...] = ()) -> RaftGroup:
    """Return a group led by 1, whose member 2 has confirmed writes, and then forgotten them."""
    group = RaftGroup(voters=voters, pre_vote=True)
    group.elect(1)
    snapshot = copy_log(group.logs[2])
    group.isolate(*absent)
    write(group)
    group.add(2, snapshot)
    return group


def notice_without_catching_up(group: RaftGroup) -> None:
    group.is_lost = lambda sent: sent.kind is Kind.APPEND or sent.to == 3
    group.tick(1)
    assert group.data(2) == []


def get_term(group: RaftGroup, id_: int = 1) -> int:
    return group[id_].status().hard_state.term


@pytest.mark.parametrize("voters", [2, 3, 5])
def test_follower_gets_its_entries_again_without_an_election(voters):
    group = lose_writes(voters)
    term = get_term(group)

    group.tick(1)

    assert group.data(2) == VALUES
    assert (group.leaders(), get_term(group)) == ([1], term)


def test_follower_gets_a_snapshot_if_its_entries_are_compacted():
    group = lose_writes()
    status = group[1].status()
    group.logs[1].create_snapshot(status.last_index, status.conf, b"")
    group.logs[1].compact(status.last_index)

    group.tick(1, 2)

    assert group[2].status().applied == status.last_index


def test_leader_no_longer_counts_the_forgotten_confirmations():
    group = lose_writes(5, absent=(3, 4, 5))
    notice_without_catching_up(group)

    group.isolate(2, 4, 5)
    group.tick(1)

    assert group[3].status().last_index == group[1].status().last_index
    assert group.data(1) == []


@pytest.mark.parametrize("has_restart", [False, True])
@pytest.mark.parametrize("candidate", [2, 3])
def test_two_members_without_the_entries_elect_no_leader(candidate, has_restart):
    group = lose_writes(absent=(3,))
    notice_without_catching_up(group)
    if has_restart:
        group.restart(2)
    group.isolate(1)
    group[2].forget_leader()
    group[3].forget_leader()

    group.tick(candidate, 100)

    assert group.leaders() == [1]


def test_member_with_the_entries_gets_the_vote_that_it_needs_to_send_them():
    group = lose_writes(2)
    notice_without_catching_up(group)
    group.heal()
    group.restart(1)
    group.restart(2)

    group.elect(1)

    assert group.data(2) == VALUES


def test_member_campaigns_again_once_it_has_the_entries():
    group = lose_writes()
    group.tick(1)

    group[1].transfer_leader(2)
    group.settle()

    assert group.leaders() == [2]


def test_heartbeat_commits_no_replaced_entries_that_the_snapshot_has_brought_back():
    group = RaftGroup(pre_vote=True)
    group.elect(2)
    group.isolate(2)
    write(group, 2, [b"replaced"] * 9)
    snapshot = copy_log(group.logs[2])
    group[3].forget_leader()
    group.elect(1)
    group.heal()
    group.tick(1)
    write(group)
    group.add(2, snapshot)

    group.tick(1)

    assert group.data(2) == VALUES


def test_after_a_boot_a_new_leaders_commit_index_limits_the_vote():
    group = RaftGroup(pre_vote=True)
    group.elect(2)
    snapshot = copy_log(group.logs[2])
    group.isolate(3)
    write(group, 2)
    group.restart(1)
    group.restart(3)
    group.is_lost = lambda sent: sent.kind is Kind.APPEND or sent.to == 2
    group.elect(1)
    boot(group, 2, snapshot)
    notice_without_catching_up(group)
    group.isolate(1)
    group[2].forget_leader()

    group.tick(2, 100)

    assert group.leaders() == [1]


def test_member_that_knows_of_committed_entries_stops_an_election_without_them():
    group = lose_writes(absent=(3,))
    group.heal()
    group.restart(1)
    group.restart(3)

    group[3].campaign()
    group.settle()

    assert group.leaders() == []
    group.elect(1)
    assert group.data(2) == group.data(3) == VALUES


def test_members_that_all_go_back_elect_a_leader():
    group = RaftGroup(pre_vote=True)
    group.elect(1)
    write(group)
    snapshots = {id_: copy_log(log) for id_, log in group.logs.items()}
    write(group, values=[b"lost"])
    for id_, snapshot in snapshots.items():
        boot(group, id_, snapshot)

    group.tick(2, 10)

    assert [group.data(id_) for id_ in snapshots] == 3 * [VALUES]


def test_member_stops_for_good_if_a_majority_has_replaced_its_committed_entries():
    group = RaftGroup(pre_vote=True)
    group.elect(1)
    snapshots = {id_: copy_log(group.logs[id_]) for id_ in (1, 2)}
    write(group)
    group.isolate(3)
    for id_, snapshot in snapshots.items():
        boot(group, id_, snapshot)
    group.elect(1)
    write(group, values=[b"other"] * 5)
    group.heal()

    group.tick(1, 3)

    assert group.data(3) == VALUES
    assert group[1].status().peers[3].match == 0
    with pytest.raises(LogForked):
        group.restart(3)


def test_first_election_after_a_boot_skips_terms_that_may_be_forgotten():
    group = RaftGroup(pre_vote=True, random_below=lambda limit: limit // 2)
    group[1].report_boot(delay_ticks=0)

    group.elect(1)
    term = get_term(group)
    group[1].transfer_leader(2)
    group.settle()
    group[2].transfer_leader(1)
    group.settle()

    assert term > 100
    assert (group.leaders(), get_term(group)) == ([1], term + 2)


def test_former_only_voter_waits_after_a_boot_and_follows_the_grown_cluster():
    group = RaftGroup(voters=1, pre_vote=True)
    group.elect(1)
    snapshot = copy_log(group.logs[1])
    for id_ in (2, 3):
        group.add(id_)
        group[1].propose_conf_change(ConfChange((ConfChangeSingle(ConfChangeKind.ADD_VOTER, id_),)))
        group.tick(1, 3)
    write(group)
    group[1].transfer_leader(2)
    group.settle()
    group.add(1, snapshot)
    group[1].report_boot(delay_ticks=20)

    group.tick(1, 29)
    group.tick(2, 2)

    assert (group.leaders(), group.data(1)) == ([2], VALUES)


def test_leader_of_0_5_0_is_deposed_because_it_never_lowers_a_match_index():
    member = SingleMember(pre_vote=True)
    heartbeat = message(Kind.HEARTBEAT, commit=5)

    member.step(heartbeat)
    (reply,) = member.step(heartbeat)
    outdated, current = (
        member.step(message(Kind.PRE_VOTE, term=4, log_term=2, index=index))[0] for index in (4, 5)
    )

    assert (reply.kind, reply.term) == (Kind.APPEND_REPLY, 3)
    assert (outdated.reject, current.reject) == (True, False)


def test_heartbeat_of_0_5_0_commits_only_a_log_that_ends_in_its_term():
    member = SingleMember()
    member.step(append((1, 1), 2, 2))

    member.step(message(Kind.HEARTBEAT, commit=2), message(Kind.HEARTBEAT, term=3, commit=3))

    assert member.status().hard_state.commit == 2


def test_follower_of_0_5_0_gets_its_entries_again_with_the_next_write():
    group = lose_writes()
    group.is_lost = lambda sent: sent.kind is Kind.HEARTBEAT  # it fails on them

    write(group, values=[b"next"])

    assert group.data(2) == [*VALUES, b"next"]


def test_late_report_of_lost_entries_changes_nothing():
    group = lose_writes()
    group.tick(1)
    report = next(m for m in group.sent if m.kind is Kind.HEARTBEAT_REPLY and m.reject)
    write(group)
    before = group[1].status().peers[2]

    group[1].step(report)

    assert group[1].status().peers[2] == before


def test_leader_refuses_a_confirmation_of_entries_that_it_does_not_have():
    member = SingleMember()
    member.become_leader()

    with pytest.raises(MessageRefused):
        member.step(message(Kind.APPEND_REPLY, index=9))


def test_ordinary_heartbeat_needs_no_write():
    group = RaftGroup()
    group.elect(1)
    write(group)
    group.tick(1)
    heartbeat = next(m for m in reversed(group.sent) if m.kind is Kind.HEARTBEAT and m.to == 2)
    boot(group, 2, group.logs[2])

    group[2].step(replace(heartbeat, commit=0))

    assert not group[2].ready().must_sync
    assert group[2].status().hard_state.floor == NO_ENTRY


def test_unexpected_error_stops_the_member(monkeypatch):
    member = SingleMember()
    with monkeypatch.context() as patch:
        patch.setattr("manager.raft.core.follower.step", lambda *_: 1 / 0)
        with pytest.raises(ZeroDivisionError):
            member.step(message(Kind.HEARTBEAT))

    for call in (member.raft.tick, member.raft.ready, lambda: member.step(append((1, 1), 2))):
        with pytest.raises(ZeroDivisionError):
            call()
    assert member.status().soft_state.role is RaftRole.FOLLOWER

"""Configuration changes in a running cluster."""

from __future__ import annotations

import pytest

from manager.raft.core.errors import ChangeRefused, ProposalDropped
from manager.raft.core.members import Configuration
from manager.raft.core.messages import (
    ConfChange,
    ConfChangeKind,
    ConfChangeSingle,
    ConfChangeTransition,
    Entry,
    EntryKind,
    MessageKind,
    encode_conf_change,
)
from manager.raft.core.status import RaftRole
from manager.raft.core.tracker import ProgressTracker
from tests.fakes.raft_members import RaftGroup, SingleMember, message


def _change(
    *steps: tuple[ConfChangeKind, int], transition: ConfChangeTransition = ConfChangeTransition.AUTO
) -> ConfChange:
    return ConfChange(tuple(ConfChangeSingle(*step) for step in steps), transition)


_ADD_4 = _change((ConfChangeKind.ADD_LEARNER, 4))
_REMOVE_3 = _change((ConfChangeKind.REMOVE, 3))


def test_new_member_joins_as_learner_and_becomes_voter() -> None:
    """It catches up before its vote counts."""
    cluster = RaftGroup()
    cluster.elect(1)
    cluster.add(4)

    cluster[1].propose_conf_change(_ADD_4)
    cluster.settle()
    as_learner = cluster[4].status()
    cluster[1].propose_conf_change(_change((ConfChangeKind.ADD_VOTER, 4)))
    cluster.settle()

    assert as_learner.conf.learners == (4,)
    assert cluster[4].status().conf.voters == (1, 2, 3, 4)
    assert cluster[1].status().last_index == cluster[4].status().last_index


def test_second_change_waits_until_the_first_is_applied() -> None:
    """Two concurrent changes could create two majorities that do not overlap."""
    cluster = RaftGroup()
    cluster.elect(1)
    cluster[1].propose_conf_change(_ADD_4)

    with pytest.raises(ChangeRefused, match="in progress"):
        cluster[1].propose_conf_change(_REMOVE_3)
    cluster.settle()
    cluster[1].propose_conf_change(_REMOVE_3)
    cluster.settle()

    assert cluster[1].status().conf.voters == (1, 2)


def test_new_leader_rejects_changes_until_its_log_is_applied() -> None:
    """Any unapplied entry may be a change."""
    lone = SingleMember()
    lone.step(message(MessageKind.APPEND, log_term=1, index=1, entries=(Entry(term=2, index=2),)))
    lone.become_leader()

    with pytest.raises(ChangeRefused, match="in progress"):
        lone.raft.propose_conf_change(_ADD_4)
    lone.step(message(MessageKind.APPEND_REPLY, term=3, index=3))
    lone.raft.propose_conf_change(_ADD_4)


def test_second_change_in_one_message_becomes_an_empty_entry() -> None:
    cluster = RaftGroup()
    cluster.elect(1)
    entries = tuple(
        Entry(kind=EntryKind.CONF_CHANGE, data=encode_conf_change(change), key=bytes([position]))
        for position, change in enumerate((_ADD_4, _REMOVE_3))
    )

    cluster[1].step(message(MessageKind.PROPOSE, term=0, entries=entries))
    cluster.settle()

    assert [(entry.kind, entry.key) for entry in cluster.applied[2][-2:]] == [
        (EntryKind.CONF_CHANGE, b"\0"),
        (EntryKind.NORMAL, b"\1"),
    ]
    assert cluster[1].status().conf.voters == (1, 2, 3)


@pytest.mark.parametrize(
    "data",
    [
        b"\xc1 garbage",
        b"",
        encode_conf_change(
            _change(
                (ConfChangeKind.REMOVE, 1),
                (ConfChangeKind.REMOVE, 2),
                (ConfChangeKind.REMOVE, 3),
            )
        ),
    ],
    ids=["garbage", "leave a non-joint configuration", "remove all"],
)
def test_invalid_forwarded_change_becomes_an_empty_entry(data: bytes) -> None:
    """The remote proposer learns by the key that it was rejected."""
    cluster = RaftGroup()
    cluster.elect(1)
    entry = Entry(kind=EntryKind.CONF_CHANGE, data=data, key=b"k")

    cluster[1].step(message(MessageKind.PROPOSE, term=0, entries=(entry,)))
    cluster.settle()

    last = cluster.applied[2][-1]
    assert (last.kind, last.data, last.key) == (EntryKind.NORMAL, b"", b"k")


def test_leader_rejects_an_invalid_change_before_appending_it() -> None:
    cluster = RaftGroup()
    cluster.elect(1)
    before = cluster[1].status().last_index

    with pytest.raises(ChangeRefused):
        cluster[1].propose_conf_change(ConfChange())
    with pytest.raises(ChangeRefused):
        cluster[1].propose_conf_change(
            _change(*((ConfChangeKind.REMOVE, id_) for id_ in (1, 2, 3)))
        )

    assert before == cluster[1].status().last_index


def test_joint_configuration_is_left_automatically() -> None:
    cluster = RaftGroup()
    cluster.elect(1)
    cluster.add(4)
    cluster.add(5)

    cluster[1].propose_conf_change(
        _change(
            (ConfChangeKind.ADD_VOTER, 4),
            (ConfChangeKind.ADD_VOTER, 5),
            (ConfChangeKind.REMOVE, 3),
        )
    )
    cluster.settle()

    assert {cluster[id_].status().conf.voters for id_ in (1, 2, 4, 5)} == {(1, 2, 4, 5)}
    assert cluster[1].status().conf.voters_outgoing == ()


def test_explicit_joint_configuration_needs_both_majorities_until_it_is_left() -> None:
    """Other changes are rejected meanwhile."""
    cluster = RaftGroup()
    cluster.elect(1)
    cluster.add(4)
    cluster[1].propose_conf_change(
        _change(
            (ConfChangeKind.ADD_VOTER, 4),
            (ConfChangeKind.REMOVE, 2),
            transition=ConfChangeTransition.EXPLICIT,
        )
    )
    cluster.settle()
    cluster.isolate(2, 3)
    cluster[1].propose(b"a")
    cluster.settle()
    with_one_majority = cluster.data(1)
    cluster.heal()
    cluster.tick(1, 2)

    with pytest.raises(ChangeRefused, match="must end first"):
        cluster[1].propose_conf_change(_REMOVE_3)
    cluster[1].propose_conf_change(ConfChange())
    cluster.settle()

    assert with_one_majority == []
    assert cluster.data(1) == [b"a"]
    assert cluster[1].status().conf.voters == (1, 3, 4)


def test_new_leader_leaves_the_joint_configuration_that_the_old_one_entered() -> None:
    cluster = RaftGroup()
    cluster.elect(1)
    cluster.add(4)
    cluster[1].propose_conf_change(
        _change(
            (ConfChangeKind.ADD_VOTER, 4),
            (ConfChangeKind.REMOVE, 3),
            transition=ConfChangeTransition.IMPLICIT,
        )
    )
    leave = encode_conf_change(ConfChange())
    cluster.is_lost = lambda sent: any(
        entry.kind is EntryKind.CONF_CHANGE and entry.data == leave for entry in sent.entries
    )
    cluster.settle()
    is_joint = bool(cluster[2].status().conf.voters_outgoing)
    cluster.isolate(1)
    for id_ in (3, 4):
        cluster[id_].forget_leader()
    cluster.elect(2)
    cluster.heal()
    cluster.tick(2, 3)

    assert is_joint
    assert cluster.leaders() == [2]
    assert (
        cluster[2].status().conf.voters,
        cluster[2].status().conf.voters_outgoing,
    ) == ((1, 2, 4), ())


def test_removed_leader_steps_down_and_proposes_nothing() -> None:
    """It commits its own removal first."""
    cluster = RaftGroup()
    cluster.elect(1)

    cluster[1].propose_conf_change(_change((ConfChangeKind.REMOVE, 1)))
    cluster.settle()

    assert RaftRole.FOLLOWER is cluster[1].status().soft_state.role
    assert cluster[2].status().conf.voters == (2, 3)
    with pytest.raises(ProposalDropped):
        cluster[1].propose(b"a")
    cluster[1].campaign()
    assert RaftRole.FOLLOWER is cluster[1].status().soft_state.role


def test_removed_leader_that_stays_takes_no_proposals() -> None:
    """If it does not step down, it only replicates its log."""
    cluster = RaftGroup(step_down_on_removal=False)
    cluster.elect(1)
    cluster[1].propose_conf_change(_change((ConfChangeKind.REMOVE, 1)))
    cluster.settle()

    with pytest.raises(ProposalDropped, match="no longer a member"):
        cluster[1].propose(b"a")


def test_removing_a_member_commits_entries_with_the_smaller_quorum() -> None:
    """Removing unreachable members lets the rest make progress immediately."""
    cluster = RaftGroup(voters=2)
    cluster.elect(1)
    cluster.is_lost = lambda sent: sent.sender == 2 and sent.index > 3
    cluster[1].propose_conf_change(_change((ConfChangeKind.REMOVE, 2)))
    cluster[1].propose(b"a")

    cluster.settle()

    assert cluster.data(1) == [b"a"]


def test_new_member_counts_as_active_at_first() -> None:
    """Otherwise a quorum check could end the term before the member responds."""
    cluster = RaftGroup(voters=1)
    cluster.elect(1)
    cluster.tick(1, 9)

    cluster[1].propose_conf_change(_change((ConfChangeKind.ADD_VOTER, 2)))
    cluster.settle()
    cluster.tick(1, 1)

    assert cluster.leaders() == [1]


def test_applying_an_invalid_change_keeps_the_configuration() -> None:
    """Every member rejects it in the same way."""
    lone = SingleMember()

    with pytest.raises(ChangeRefused):
        lone.raft.apply_conf_change(ConfChange())

    assert lone.status().conf.voters == (1, 2, 3)


def test_update_change_keeps_the_configuration() -> None:
    """It only carries a context, such as an address."""
    lone = SingleMember()

    conf = lone.raft.apply_conf_change(
        _change((ConfChangeKind.UPDATE, 2), (ConfChangeKind.UPDATE, 0))
    )

    assert conf.voters == (1, 2, 3)


def test_joint_configuration_is_left_once_and_not_before_the_log_is_applied() -> None:
    """Otherwise a new leader would fill the log with invalid changes."""
    cluster = RaftGroup(max_apply_bytes=1)
    cluster.elect(1)
    cluster.add(4)
    leave = encode_conf_change(ConfChange())
    cluster.is_lost = lambda sent: any(
        entry.kind is EntryKind.CONF_CHANGE and entry.data == leave for entry in sent.entries
    )
    cluster[1].propose_conf_change(
        _change(
            (ConfChangeKind.ADD_VOTER, 4),
            (ConfChangeKind.REMOVE, 3),
            transition=ConfChangeTransition.IMPLICIT,
        )
    )
    cluster.settle()
    cluster.heal()
    cluster.isolate(1)
    for id_ in (3, 4):
        cluster[id_].forget_leader()
    cluster[2].campaign()
    cluster.is_lost = lambda sent: (
        1 in {sent.sender, sent.to} or bool(sent.kind is MessageKind.APPEND_REPLY and sent.to == 2)
    )
    cluster.settle()
    for data in (b"a", b"b", b"c"):
        cluster[2].propose(data)
    cluster.settle()
    cluster.isolate(1)
    cluster.tick(2, 3)

    log = cluster.logs[2]
    entries = log.entries(log.first_index(), log.last_index() + 1, 1 << 20)
    empty = [entry.term for entry in entries if entry.kind is EntryKind.NORMAL and not entry.data]
    assert empty == [2, 3]
    assert cluster[2].status().conf.voters_outgoing == ()


@pytest.mark.parametrize(
    ("config", "matches", "spare"),
    [
        (Configuration(voters=frozenset({1, 2})), {2: 5}, set()),
        (Configuration(voters=frozenset({1, 2, 3})), {2: 5, 3: 4}, {3}),
        (Configuration(voters=frozenset({1, 2, 3})), {2: 5, 3: 5}, {2}),
        (Configuration(voters=frozenset({1, 2, 3, 4, 5})), {2: 9, 3: 1, 4: 8, 5: 7}, {3, 5}),
        (Configuration(voters=frozenset({1, 2}), learners=frozenset({3})), {2: 4, 3: 5}, set()),
    ],
)
def test_followers_behind_the_first_quorum_are_spare(
    config: Configuration, matches: dict[int, int], spare: set[int]
) -> None:
    tracker = ProgressTracker(max_inflight_messages=1, max_inflight_bytes=1)
    tracker.switch(config, 9)
    for member, match in matches.items():
        tracker.peers[member].match = match

    assert {member for member in matches if tracker.is_quorum_ahead_of(member, 1)} == spare

"""Followers whose connection to the leader breaks."""

import pytest

from manager.raft.core.config import ReadMode
from manager.raft.core.messages import NONE, MessageKind
from tests.fakes.raft_members import RaftGroup


def cluster_led_by_first(**options):
    """Return a cluster whose members all have the same timeout, the worst case for an election."""
    members = RaftGroup(election_ticks=14, heartbeat_ticks=2, **{"pre_vote": True, **options})
    members.elect(1)
    members.sent.clear()
    return members


def pass_ticks(members, count, *, reporting, peer=1):
    for _ in range(count):
        for id_ in reporting:
            members[id_].report_unreachable(peer)
        for member in members.members.values():
            member.tick()
        members.settle()


def candidates(members):
    kinds = {MessageKind.PRE_VOTE, MessageKind.VOTE}
    return {message.sender for message in members.sent if message.kind in kinds}


@pytest.mark.parametrize("voters", [3, 5, 7])
def test_one_candidate_replaces_a_dead_leader_in_half_an_election_time(voters):
    members = cluster_led_by_first(voters=voters)
    members.isolate(1)

    pass_ticks(members, 7, reporting=range(2, voters + 1))

    assert (candidates(members), members[3].status().soft_state.leader) == ({2}, 2)


def test_the_next_follower_wins_if_the_first_is_dead_too():
    members = cluster_led_by_first(voters=5)
    members.isolate(1, 2)

    pass_ticks(members, 11, reporting=[3, 4, 5])

    assert members[5].status().soft_state.leader == 3


def test_leader_stays_while_its_heartbeats_arrive():
    members = cluster_led_by_first()

    pass_ticks(members, 100, reporting=[2, 3])

    assert (candidates(members), members.leaders()) == (set(), [1])


def test_a_single_follower_deposes_no_leader():
    members = cluster_led_by_first()
    members.is_lost = lambda message: {message.sender, message.to} == {1, 2}

    pass_ticks(members, 100, reporting=[2])

    assert (members.leaders(), members[2].status().hard_state.term) == ([1], 2)


@pytest.mark.parametrize(
    ("peer", "options"), [(3, {}), (1, {"read_mode": ReadMode.LEASE}), (1, {"pre_vote": False})]
)
def test_the_full_timeout_holds_for_other_peers_with_leases_and_without_pre_votes(peer, options):
    members = cluster_led_by_first(**options)
    members.isolate(1)

    pass_ticks(members, 13, reporting=[2], peer=peer)

    assert candidates(members) == set()


def test_partitioned_learner_forgets_its_leader_until_it_hears_from_it_again():
    members = cluster_led_by_first(voters=3, learners=(4,))
    members.isolate(4)

    pass_ticks(members, 28, reporting=())
    assert members[4].status().soft_state.leader == NONE
    assert candidates(members) == set()

    members.heal()
    pass_ticks(members, 2, reporting=())
    assert members[4].status().soft_state.leader == 1

"""How the three members start from each state of their volumes."""

from itertools import product

import pytest

from skep.postgres_member.core.formation import MemberReport, decide_start

STATES = {
    "silent": None,
    "empty": {},
    "data": {"has_data": True},
    "plain": {"has_data": True, "is_plain": True},
    "plain-member": {"has_data": True, "is_plain": True, "group": "a"},
    "stale": {"has_data": True, "is_stale": True},
    "member": {"has_data": True, "group": "a"},
    "running": {"has_data": True, "group": "a", "is_running": True},
    "primary": {"has_data": True, "group": "a", "is_running": True, "is_primary": True},
    "foreign": {"has_data": True, "group": "b"},
    "newer-major": {"major": "19"},
    "newer-generation": {"has_data": True, "generation": 1},
}


def decide(names):
    reports = [
        MemberReport(slot, **STATES[name]) for slot, name in enumerate(names, 1) if name != "silent"
    ]
    return {
        own: decide_start(own, [peer for peer in reports if peer != own])[0].value
        for own in reports
    }


@pytest.mark.parametrize(
    ("states", "actions"),
    [
        ("empty empty empty", "seed wait wait"),
        ("empty empty silent", "wait wait"),
        ("plain empty empty", "seed wait wait"),
        ("empty empty data", "wait wait seed"),
        ("data data empty", "wait wait wait"),
        ("empty empty member", "wait wait resume"),
        ("silent member member", "resume resume"),
        ("empty running running", "join resume resume"),
        ("data running running", "wait resume resume"),
        ("plain stale stale", "seed wait wait"),
        ("primary stale stale", "resume join join"),
        ("empty stale stale", "wait wait wait"),
        ("plain-member member member", "wait wait wait"),
        ("plain-member running primary", "wait resume resume"),
        ("plain-member empty empty", "seed wait wait"),
        ("foreign running primary", "wait resume resume"),
        ("newer-major running primary", "wait resume resume"),
        ("newer-generation running primary", "wait resume resume"),
    ],
)
def test_start_follows_the_volumes(states, actions):
    assert [*decide(states.split()).values()] == actions.split()


def test_no_state_founds_a_group_beside_other_data_or_replaces_a_single_servers_rows():
    for names in product(STATES, repeat=3):
        actions = decide(names)
        assert [*actions.values()].count("seed") <= 1, names
        for own, action in actions.items():
            assert not own.is_plain or action in ("seed", "wait"), names
            if action == "seed":
                others = [peer for peer in actions if peer != own]
                assert [not peer.has_data or peer.is_stale for peer in others] == [True] * 2, names

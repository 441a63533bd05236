"""Who the members are by name, as changes and snapshots carry it."""

from __future__ import annotations

from manager.consensus.roster import (
    MemberAddress,
    Roster,
    decode_members,
    decode_roster,
    encode_members,
    encode_roster,
)
from manager.core.raft.messages import ChangeKind, ConfChange, ConfChangeSingle

BIG = 2**63 + 5
HERE, THERE = MemberAddress("n1", "a:1"), MemberAddress("n1", "b:1")


def change(kind: ChangeKind, raft_id: int, seat: MemberAddress | None = None) -> ConfChange:
    context = encode_members({raft_id: seat}) if seat else b""
    return ConfChange((ConfChangeSingle(kind, raft_id),), context=context)


def test_member_is_added_promoted_moved_and_removed() -> None:
    added = Roster().after(change(ChangeKind.ADD_LEARNER, BIG, HERE))
    promoted = added.after(change(ChangeKind.ADD_VOTER, BIG))
    moved = promoted.after(change(ChangeKind.UPDATE, BIG, THERE))
    removed = moved.after(change(ChangeKind.REMOVE, BIG))

    assert {BIG: HERE} == added.members == promoted.members
    assert "b:1" == moved.address(BIG)
    assert BIG == moved.of_node("n1")
    assert Roster(removed=frozenset({BIG})) == removed
    assert removed.address(BIG) is None


def test_roster_and_seats_survive_encoding() -> None:
    roster = Roster(members={BIG: HERE, 1: THERE}, removed=frozenset({3, BIG - 1}))

    assert roster == decode_roster(encode_roster(roster))
    assert Roster() == decode_roster(b"")
    assert {BIG: HERE} == decode_members(encode_members({BIG: HERE}))
    assert {} == decode_members(b"")

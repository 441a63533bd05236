"""The roster of members, in membership changes and snapshots."""

from __future__ import annotations

from manager.consensus.member_table import (
    MemberAddress,
    Roster,
    decode_members,
    decode_roster,
    encode_members,
    encode_roster,
)
from manager.core.raft.messages import ConfChange, ConfChangeKind, ConfChangeSingle

LARGE_ID = 2**63 + 5
OLD_ADDRESS, NEW_ADDRESS = MemberAddress("n1", "a:1"), MemberAddress("n1", "b:1")


def change(kind: ConfChangeKind, raft_id: int, member: MemberAddress | None = None) -> ConfChange:
    context = encode_members({raft_id: member}) if member else b""
    return ConfChange((ConfChangeSingle(kind, raft_id),), context=context)


def test_member_is_added_promoted_moved_and_removed() -> None:
    added = Roster().after(change(ConfChangeKind.ADD_LEARNER, LARGE_ID, OLD_ADDRESS))
    promoted = added.after(change(ConfChangeKind.ADD_VOTER, LARGE_ID))
    moved = promoted.after(change(ConfChangeKind.UPDATE, LARGE_ID, NEW_ADDRESS))
    removed = moved.after(change(ConfChangeKind.REMOVE, LARGE_ID))

    assert {LARGE_ID: OLD_ADDRESS} == added.members == promoted.members
    assert "b:1" == moved.address(LARGE_ID)
    assert LARGE_ID == moved.find_raft_id("n1")
    assert Roster(removed=frozenset({LARGE_ID})) == removed
    assert removed.address(LARGE_ID) is None


def test_roster_and_members_round_trip() -> None:
    roster = Roster(
        members={LARGE_ID: OLD_ADDRESS, 1: NEW_ADDRESS}, removed=frozenset({3, LARGE_ID - 1})
    )

    assert roster == decode_roster(encode_roster(roster))
    assert Roster() == decode_roster(b"")
    assert {LARGE_ID: OLD_ADDRESS} == decode_members(encode_members({LARGE_ID: OLD_ADDRESS}))
    assert {} == decode_members(b"")

"""The member table, in conf changes and snapshots."""

from __future__ import annotations

from manager.raft.core.messages import ConfChange, ConfChangeKind, ConfChangeSingle
from manager.raft.members import (
    MemberAddress,
    MemberTable,
    decode_member_table,
    decode_members,
    encode_member_table,
    encode_members,
)

LARGE_ID = 2**63 + 5
OLD_ADDRESS, NEW_ADDRESS = MemberAddress("n1", "a:1"), MemberAddress("n1", "b:1")


def change(kind: ConfChangeKind, raft_id: int, member: MemberAddress | None = None) -> ConfChange:
    context = encode_members({raft_id: member}) if member else b""
    return ConfChange((ConfChangeSingle(kind, raft_id),), context=context)


def test_member_is_added_promoted_moved_and_removed() -> None:
    added = MemberTable().apply(change(ConfChangeKind.ADD_LEARNER, LARGE_ID, OLD_ADDRESS))
    promoted = added.apply(change(ConfChangeKind.ADD_VOTER, LARGE_ID))
    moved = promoted.apply(change(ConfChangeKind.UPDATE, LARGE_ID, NEW_ADDRESS))
    removed = moved.apply(change(ConfChangeKind.REMOVE, LARGE_ID))

    assert {LARGE_ID: OLD_ADDRESS} == added.members == promoted.members
    assert moved.address(LARGE_ID) == "b:1"
    assert moved.find_raft_id("n1") == LARGE_ID
    assert removed == MemberTable(removed=frozenset({LARGE_ID}))
    assert removed.address(LARGE_ID) is None


def test_member_table_and_members_round_trip() -> None:
    member_table = MemberTable(
        members={LARGE_ID: OLD_ADDRESS, 1: NEW_ADDRESS}, removed=frozenset({3, LARGE_ID - 1})
    )

    assert member_table == decode_member_table(encode_member_table(member_table))
    assert decode_member_table(b"") == MemberTable()
    assert decode_members(encode_members({LARGE_ID: OLD_ADDRESS})) == {LARGE_ID: OLD_ADDRESS}
    assert decode_members(b"") == {}

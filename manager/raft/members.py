"""The Raft membership: the interface for listing and changing it, and the member table.

The member table maps each Raft id to a node id and an address.
The table is replicated: each conf change carries its new or updated members in its context, and
each snapshot carries the whole table.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Protocol

import msgspec

from manager.raft.core.managers import RaftMember
from manager.raft.core.messages import ConfChange, ConfChangeKind

__all__ = ["RaftMember", "RaftMembers"]


class RaftMembers(Protocol):
    """The cluster's Raft members. Only the leader can change the membership."""

    def list_local(self) -> Sequence[RaftMember]:
        """Return the members in this manager's log, including learners."""
        ...

    async def list_from_leader(self) -> Sequence[RaftMember]:
        """Return the leader's member list, or the local list if the leader does not respond."""
        ...

    async def remove(self, raft_id: int) -> None:
        """Remove a member; return once this is committed.

        Errors:  NotLeader; Conflict while another change is in progress.
        """
        ...

    async def transfer_leadership(self) -> None:
        """Transfer leadership to a suitable member. Errors: Unavailable if none takes over."""
        ...


class MemberAddress(msgspec.Struct, frozen=True, array_like=True):
    """A member's node id and its address (`host:port`)."""

    node_id: str
    address: str


class MemberTable(msgspec.Struct, frozen=True, array_like=True):
    """The members by Raft id, and the ids of removed members, which may never rejoin."""

    members: dict[int, MemberAddress] = msgspec.field(name="seats", default_factory=dict)
    removed: frozenset[int] = frozenset()

    def address(self, raft_id: int) -> str | None:
        """Return a member's address."""
        member = self.members.get(raft_id)
        return member.address if member else None

    def addresses(self) -> dict[int, str]:
        """Return the addresses of all members."""
        return {raft_id: member.address for raft_id, member in self.members.items()}

    def find_raft_id(self, node_id: str) -> int | None:
        """Return the Raft id of a node's member."""
        matches = (raft_id for raft_id, member in self.members.items() if member.node_id == node_id)
        return next(matches, None)

    def apply(self, change: ConfChange) -> MemberTable:
        """Return a new table with the conf change applied."""
        members = {**self.members, **decode_members(change.context)}
        removed = {single.id for single in change.changes if single.kind is ConfChangeKind.REMOVE}
        remaining = {
            raft_id: member for raft_id, member in members.items() if raft_id not in removed
        }
        return MemberTable(members=remaining, removed=self.removed | removed)


_MEMBERS_DECODER = msgspec.msgpack.Decoder(dict[int, MemberAddress])
_MEMBER_TABLE_DECODER = msgspec.msgpack.Decoder(MemberTable)


def encode_members(members: Mapping[int, MemberAddress]) -> bytes:
    """Encode members as the context of a conf change."""
    return msgspec.msgpack.encode(dict(members))


def decode_members(context: bytes) -> dict[int, MemberAddress]:
    """Decode the context of a conf change. Errors: msgspec.DecodeError."""
    return _MEMBERS_DECODER.decode(context) if context else {}


def encode_member_table(member_table: MemberTable) -> bytes:
    """Encode a member table for storage in a snapshot's metadata."""
    return msgspec.msgpack.encode(member_table)


def decode_member_table(data: bytes) -> MemberTable:
    """Decode the member table of a snapshot. Errors: msgspec.DecodeError."""
    return _MEMBER_TABLE_DECODER.decode(data) if data else MemberTable()

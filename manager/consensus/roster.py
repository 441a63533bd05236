"""Nodes and addresses of the members, stored in the log's changes of membership."""

from __future__ import annotations

from collections.abc import Mapping

import msgspec

from manager.core.raft.messages import ChangeKind, ConfChange


class MemberAddress(msgspec.Struct, frozen=True, array_like=True):
    """A member's node and address, `host:port`."""

    node_id: str
    address: str


class Roster(msgspec.Struct, frozen=True, array_like=True):
    """Members by raft id, and the ids of those that were removed and must not come back."""

    members: dict[int, MemberAddress] = msgspec.field(name="seats", default_factory=dict)
    removed: frozenset[int] = frozenset()

    def address(self, raft_id: int) -> str | None:
        """Return a member's address."""
        seat = self.members.get(raft_id)
        return seat.address if seat else None

    def addresses(self) -> dict[int, str]:
        """Return the addresses of all members."""
        return {raft_id: seat.address for raft_id, seat in self.members.items()}

    def of_node(self, node_id: str) -> int | None:
        """Return the raft id of a node's member."""
        found = (raft_id for raft_id, seat in self.members.items() if seat.node_id == node_id)
        return next(found, None)

    def after(self, change: ConfChange) -> Roster:
        """Return the roster after a change of membership."""
        seats = {**self.members, **decode_members(change.context)}
        gone = {single.id for single in change.changes if single.kind is ChangeKind.REMOVE}
        left = {raft_id: seat for raft_id, seat in seats.items() if raft_id not in gone}
        return Roster(members=left, removed=self.removed | gone)


_MEMBERS = msgspec.msgpack.Decoder(dict[int, MemberAddress])
_ROSTER = msgspec.msgpack.Decoder(Roster)


def encode_members(seats: Mapping[int, MemberAddress]) -> bytes:
    """Return seats as the context of a change."""
    return msgspec.msgpack.encode(dict(seats))


def decode_members(context: bytes) -> dict[int, MemberAddress]:
    """Return the seats in a change's context. Errors: msgspec.DecodeError."""
    return _MEMBERS.decode(context) if context else {}


def encode_roster(roster: Roster) -> bytes:
    """Return a roster as bytes, for a snapshot's metadata."""
    return msgspec.msgpack.encode(roster)


def decode_roster(about: bytes) -> Roster:
    """Return the roster of a snapshot. Errors: msgspec.DecodeError."""
    return _ROSTER.decode(about) if about else Roster()

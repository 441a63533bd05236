"""The status of a Raft member: its role, and the replication progress of its peers."""

from __future__ import annotations

import enum

import msgspec

from manager.raft.core.messages import NONE, ConfState, HardState


class RaftRole(enum.Enum):
    """A member's role in its term."""

    FOLLOWER = "follower"
    PRE_CANDIDATE = "pre-candidate"
    CANDIDATE = "candidate"
    LEADER = "leader"


class ProgressState(enum.Enum):
    """How a leader sends to a follower: by probing, by pipelining, or by snapshot."""

    PROBE = "probe"
    REPLICATE = "replicate"
    SNAPSHOT = "snapshot"


class SoftState(msgspec.Struct, frozen=True, gc=False):
    """The leader and this member's role; neither is stored."""

    leader: int = NONE
    role: RaftRole = RaftRole.FOLLOWER


class PeerStatus(msgspec.Struct, frozen=True):
    """A member's progress, as the leader knows it.

    match:             the highest index known to match the leader's log.
    next:              the next index to send.
    applied:           the member's applied index; 0 if unknown.
    inflight:          the number of unacknowledged appends.
    pending_snapshot:  the index of the snapshot being sent, 0 if none.
    """

    state: ProgressState
    match: int
    next: int
    is_learner: bool
    is_paused: bool
    is_recently_active: bool
    pending_snapshot: int
    inflight: int
    is_inflight_full: bool
    applied: int = 0


class MemberStatus(msgspec.Struct, frozen=True):
    """The status of a member. `peers` holds each member's progress; it is empty on a follower."""

    id: int
    soft_state: SoftState
    hard_state: HardState
    conf: ConfState
    applied: int
    first_index: int
    last_index: int
    lead_transferee: int
    peers: dict[int, PeerStatus]

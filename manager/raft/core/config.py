"""The configuration of one Raft member: its id, timeouts and size limits."""

from __future__ import annotations

import enum
from collections.abc import Callable
from dataclasses import dataclass

from manager.raft.core.messages import LOCAL_APPLY, NONE
from skep.api.errors import InvalidArgument

NO_LIMIT = 2**63 - 1


class ReadMode(enum.Enum):
    """How a leader confirms its leadership for a linearizable read (etcd's ReadOnlyOption).

    SAFE   by a round of heartbeats
    LEASE  by the leader lease: a quorum responded within the election timeout. Unsafe under clock
           drift, or if a follower restarts and votes within the lease
    """

    SAFE = "safe"
    LEASE = "lease-based"


@dataclass(frozen=True, slots=True, kw_only=True)
class MemberConfig:
    """Settings of one member.

    random_below:  returns a number in [0, n). It is the only source of randomness, so a seeded
                   generator makes a run repeatable.
    applied:       the last applied index at startup; later committed entries are applied again.
    max_message_bytes:   maximum size of an append message; at least one entry is always sent.
    max_probe_bytes:     maximum size of a probe, which is resent with each heartbeat;
                         0 for no limit.
    max_inflight_bytes:  maximum size of unacknowledged appends per follower; 0 for no limit.
    max_uncommitted_bytes:  maximum size of uncommitted proposals; further proposals are dropped.
    max_apply_bytes:     maximum size of committed entries returned in a `Ready` but not applied.
    max_entry_bytes:     maximum size of one proposal's data.
    thrifty_reads:       contact only a quorum to confirm a read, instead of all peers (reads.py).
    async_storage_writes:  etcd's AsyncStorageWrites: send storage work to workers as messages, so
                           that a leader writes to disk and replicates in parallel.
    """

    id: int
    random_below: Callable[[int], int]
    election_ticks: int = 10
    heartbeat_ticks: int = 1
    applied: int = 0
    max_message_bytes: int = 1 << 20
    max_probe_bytes: int = 0
    max_inflight_messages: int = 256
    max_inflight_bytes: int = 0
    max_uncommitted_bytes: int = 64 << 20
    max_apply_bytes: int = 64 << 20
    max_entry_bytes: int = 8 << 20
    check_quorum: bool = True
    pre_vote: bool = True
    read_mode: ReadMode = ReadMode.SAFE
    thrifty_reads: bool = False
    async_storage_writes: bool = False
    forward_proposals: bool = True
    validate_conf_changes: bool = True
    step_down_on_removal: bool = True

    def __post_init__(self) -> None:
        """Reject settings that cannot work. Errors: InvalidArgument."""
        if not NONE < self.id < LOCAL_APPLY:
            raise InvalidArgument(f"raft id {self.id} is reserved or out of range")
        if self.heartbeat_ticks < 1 or self.election_ticks <= self.heartbeat_ticks:
            raise InvalidArgument("election ticks must be greater than heartbeat ticks")
        if self.max_inflight_messages < 1:
            raise InvalidArgument("at least one append must be allowed in flight")
        if 0 < self.max_inflight_bytes < self.max_message_bytes:
            raise InvalidArgument("bytes in flight must allow at least one message")
        if self.read_mode is ReadMode.LEASE and not self.check_quorum:
            raise InvalidArgument("lease-based reads require the quorum check")

"""Timeouts and size limits of consensus."""

from __future__ import annotations

from dataclasses import dataclass

MAX_ENTRY_BYTES = 1536 << 10
"""Maximum size of an entry. The store rejects commands above 1.5 MiB before proposing them."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ConsensusSettings:
    """Raft tuning parameters, with production defaults.

    tick_s:             the length of a tick. A follower campaigns after one to two times
                        election_ticks, or after a few heartbeats if the connection broke.
                        timing.py extends both timers, and with them the two time-outs below.
    read_timeout_s:     how long a read waits for the leader; it retries after read_retry_s.
    outcome_timeout_s:  how long a proposal waits for its outcome after leadership was lost.
    snapshot_entries, snapshot_bytes:  take a snapshot after applying this many entries or bytes.
    small_snapshot_bytes:  a larger snapshot also waits until the log has grown by its size.
    trailing_entries, trailing_bytes:  how much log to keep after compaction, for slow followers.
    promote_lag:        a learner at most this many entries, and promote_lag_bytes, behind is
                        promoted to voter.
    """

    tick_s: float = 0.05
    election_ticks: int = 14
    heartbeat_ticks: int = 2
    read_timeout_s: float = 3.0
    read_retry_s: float = 0.3
    outcome_timeout_s: float = 3.0
    snapshot_entries: int = 10_000
    snapshot_bytes: int = 32 << 20
    small_snapshot_bytes: int = 4 << 20
    trailing_entries: int = 2_000
    trailing_bytes: int = 8 << 20
    promote_lag: int = 100
    promote_lag_bytes: int = 2 << 20
    max_probe_bytes: int = 4 << 10
    max_entry_bytes: int = MAX_ENTRY_BYTES
    max_uncommitted_bytes: int = 64 << 20
    max_inflight_bytes: int = 8 << 20

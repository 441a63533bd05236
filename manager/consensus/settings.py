"""Time limits and sizes of the consensus."""

from __future__ import annotations

from dataclasses import dataclass

MAX_ENTRY_BYTES = 3 << 19
"""Limit of an entry. The store refuses commands above 1.5 MiB before it proposes them."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ConsensusSettings:
    """All settings, with the defaults of a real manager.

    tick_s:              the length of a tick; a member misses its leader after election_ticks to
                         twice as many, or after a few heartbeats if the connection broke.
    barrier_s:           limit of a read's wait for the leader, which is asked again after
                         read_again_s.
    unknown_s:           limit of a proposal's wait for its outcome after leadership was lost.
    snapshot_entries, snapshot_bytes:  a dump is due after so much was applied since the last.
    trailing_entries, trailing_bytes:  how much log stays behind a dump, for slow followers.
    promote_lag:         a learner this close to the leader's log becomes a voter.
    """

    tick_s: float = 0.05
    election_ticks: int = 14
    heartbeat_ticks: int = 2
    read_timeout_s: float = 3.0
    read_retry_s: float = 0.3
    outcome_timeout_s: float = 3.0
    snapshot_entries: int = 10_000
    snapshot_bytes: int = 32 << 20
    trailing_entries: int = 2_000
    trailing_bytes: int = 8 << 20
    promote_lag: int = 100
    max_entry_bytes: int = MAX_ENTRY_BYTES
    max_uncommitted_bytes: int = 64 << 20
    max_inflight_bytes: int = 8 << 20

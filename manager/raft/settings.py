"""Raft timeouts and size limits.

The timeouts are derived from the swarm's spec and the round-trip times between managers.
"""

from __future__ import annotations

import math
from collections.abc import Iterable
from dataclasses import dataclass

from skep.api.raft_timing import DEFAULT_ELECTION_TICK, ROUND_TRIPS_PER_TIMEOUT, clamp_ticks

MAX_ENTRY_BYTES = 1536 << 10
"""Maximum size of an entry. The store rejects commands above 1.5 MiB before proposing them."""
# Caps the derived timeout, so that a distant member or a congested link cannot stall a failover.
_MAX_AUTOMATIC_TIMEOUT_S = 10.0


@dataclass(frozen=True, slots=True)
class RaftTiming:
    """One member's timers, in ticks of the Raft core. Members may safely use different values.

    extension_s:  how much the maximum election timeout exceeds its default.
    """

    election_ticks: int
    heartbeat_ticks: int
    extension_s: float = 0.0


@dataclass(frozen=True, slots=True, kw_only=True)
class ConsensusSettings:
    """Raft tuning parameters, with production defaults.

    tick_s:             the length of a tick. A follower starts an election after a random timeout
                        between election_ticks and twice that, or after a few heartbeat intervals
                        if its connection to the leader broke. `compute_timing` may extend
                        election_ticks, heartbeat_ticks, read_timeout_s and outcome_timeout_s.
    read_timeout_s:     how long a read waits for the leader; it retries after read_retry_s.
    outcome_timeout_s:  how long a proposal waits for its outcome after leadership was lost.
    snapshot_entries, snapshot_bytes:  take a snapshot after applying this many entries or bytes.
    small_snapshot_bytes:  if the current snapshot is larger than this, the next one is taken only
                        after the log has grown by the size of the current snapshot.
    trailing_entries, trailing_bytes:  how much log to keep after compaction, for slow followers.
    promote_lag:        a learner is promoted to voter once it lags by at most this many entries,
                        and by at most promote_lag_bytes.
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


def compute_timing(
    settings: ConsensusSettings,
    election_tick: int = 0,
    heartbeat_tick: int = 0,
    round_trips_s: Iterable[float] = (),
) -> RaftTiming:
    """Compute the timers from the spec's `ElectionTick` and `HeartbeatTick`, and the peer RTTs."""
    election, heartbeat = clamp_ticks(election_tick, heartbeat_tick)
    automatic_s = ROUND_TRIPS_PER_TIMEOUT * max(round_trips_s, default=0)
    election_ticks = max(
        math.ceil(settings.election_ticks * election / DEFAULT_ELECTION_TICK),
        int(min(automatic_s, _MAX_AUTOMATIC_TIMEOUT_S) / settings.tick_s),
    )
    return RaftTiming(
        election_ticks,
        settings.heartbeat_ticks * heartbeat,
        extension_s=2 * (election_ticks - settings.election_ticks) * settings.tick_s,
    )

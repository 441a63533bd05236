"""How often an agent checks its session, and how soon it tries again after a failure.

The leader replaces a node's tasks some seconds after its last contact, so a node reconnects
quickly. In a large cluster, the leader sets a reconnect window, which spreads the nodes' attempts
and extends the leader's time-out.
"""

from __future__ import annotations

from enum import Enum, auto

from skep.process.backoff import Backoff

_PING_INTERVAL_S = 1.5
# With this factor, the leader receives about as many pings as it would send if it did the pinging.
_WINDOWS_PER_PING = 2
_FIRST_DELAY_S, _FAST_MAX_DELAY_S, _SLOW_MAX_DELAY_S = 0.1, 1.0, 8.0
_FAST_RETRY_PERIOD_S = 120.0
_FAST_RETRY_HEARTBEATS = 4


class Failure(Enum):
    """The stage at which an attempt to register failed."""

    UNREACHABLE = auto()  # no manager accepted a connection, so the attempt cost them nothing
    NOT_REGISTERED = auto()
    REFUSED = auto()  # only an operator can help


def get_ping_interval_s(reconnect_window_s: float) -> float:
    """Return how long a session may be idle before the agent checks its connection."""
    return max(_PING_INTERVAL_S, _WINDOWS_PER_PING * reconnect_window_s)


def choose_backoff(
    failure: Failure, outage_s: float, heartbeat_s: float, reconnect_window_s: float
) -> Backoff:
    """Return the back-off after a failure.

    outage_s:  the time since the last session; infinite if there has been no session yet, because
               the cluster's size is then unknown.
    """
    is_recent = outage_s < max(_FAST_RETRY_PERIOD_S, _FAST_RETRY_HEARTBEATS * heartbeat_s)
    if failure is Failure.UNREACHABLE or (failure is Failure.NOT_REGISTERED and is_recent):
        max_s = min(max(_FAST_MAX_DELAY_S, reconnect_window_s), _SLOW_MAX_DELAY_S)
        return Backoff(_FIRST_DELAY_S, max_s)
    return Backoff(_FIRST_DELAY_S, _SLOW_MAX_DELAY_S)

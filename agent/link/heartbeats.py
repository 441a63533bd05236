"""A session's heartbeats, and the pings between them.

A broken connection is only noticed when something is sent on it. The heartbeat period can be
minutes long, so pings are sent in between to detect failures sooner.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from dataclasses import dataclass

from agent.link.core.manager_link import get_ping_interval_s
from agent.link.messages import LeaderRedirect
from skep.process.backoff import RandomSource
from skep.process.clock import Clock
from skep.process.tasks import wait_first

# The fraction of the interval by which heartbeats may be early, so that nodes do not synchronize.
_JITTER = 0.2


@dataclass(frozen=True, slots=True, kw_only=True)
class Heartbeats:
    """Sends one session's heartbeats and pings.

    send:                   sends a heartbeat; returns the next heartbeat period.
    before_send:            called with the delay in seconds until the next heartbeat.
    ping:                   pings the leader; None if the manager is local.
    wait_for_other_leader:  runs while a response is pending, and returns if another manager has
                            become the leader. Its argument is the expected response latency.
    """

    clock: Clock
    random: RandomSource
    send: Callable[[], Awaitable[float]]
    before_send: Callable[[float], None]
    ping: Callable[[], Awaitable[None]] | None
    get_reconnect_window_s: Callable[[], float]
    wait_for_other_leader: Callable[[float], Awaitable[LeaderRedirect]]

    async def run(self, period_s: float, latency_s: float) -> LeaderRedirect:
        """Send heartbeats until the leader changes, and return a redirect to the new leader.

        latency_s:  the latency of the leader's last response.
        """
        while True:
            delay_s = period_s * (1 - _JITTER * self.random())
            self.before_send(delay_s)
            if redirect := await self._ping_for(delay_s, latency_s):
                return redirect
            sent_s = self.clock.now_s()
            outcome: float | LeaderRedirect = await wait_first(
                self.send(), self.wait_for_other_leader(latency_s)
            )
            if isinstance(outcome, LeaderRedirect):
                return outcome
            period_s, latency_s = outcome, self.clock.now_s() - sent_s

    async def _ping_for(self, duration_s: float, latency_s: float) -> LeaderRedirect | None:
        """Ping the leader for `duration_s`, or until the leader changes."""
        end_s = self.clock.now_s() + duration_s
        interval_s = get_ping_interval_s(self.get_reconnect_window_s())
        while self.ping is not None and end_s - self.clock.now_s() > interval_s:
            await self.clock.sleep(interval_s)
            if self.clock.now_s() >= end_s:
                return None
            outcome: LeaderRedirect | None = await wait_first(
                self.ping(), self.wait_for_other_leader(latency_s)
            )
            if outcome is not None:
                return outcome
        if (remaining_s := end_s - self.clock.now_s()) > 0:
            await self.clock.sleep(remaining_s)
        return None

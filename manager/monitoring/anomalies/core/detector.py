"""Decide when a share of hits above a limit becomes a problem, and when the problem ends.

         too many hits            enough of them, for long enough
normal ────────────────► burst ───────────────────────────────────► problem
   ▲                       │ calm for 8 s                              │ below half the limit
   └───────────────────────┴───────────────────────────────────────────┘ for 30 s
"""

from __future__ import annotations

from math import inf
from typing import Final

from msgspec import Struct

from manager.monitoring.anomalies.core.bursts import CALM_S, Burst, BurstFrequency, UsualBursts

MAX_SILENCE_S: Final = 3 * 3600.0
"""A problem also ends once the service has had no request for this long."""

_MIN_EXCESS: Final = 8.0
_MIN_STREAK: Final = 5
_NOTABLE_EXCESS: Final = 4.0
_MAX_REQUIRED_HITS: Final = 60
_QUIET_OUTAGE_S: Final = 600.0
# Slightly less than the shortest time between two reports of a gateway.
_ROUND_S: Final = 3.5
_BRIEF_S: Final = 16.0
_CAUTIOUS_SPAN_S: Final = 30.0
# A burst is over when this many hits have failed to appear, at the burst's share.
_MISSING_HITS: Final = 6
_HOLD_S: Final = 30.0
_MIN_KNOWN_TRIALS: Final = 50
_MIN_KNOWN_S: Final = 10.0


class Patience(Struct, frozen=True):
    """How long a burst must last: `min_s` normally, and up to `max_s` where bursts are usual."""

    min_s: float
    max_s: float


class Detector:
    """A CUSUM test on the hits of one service.

    cautious_until_s:  until then, bursts are taken to be usual, although none was seen yet.
    is_known:          there were enough trials to confirm or rule out a problem.
    """

    def __init__(self, patience: Patience) -> None:
        self.burst: Burst | None = None
        self.cautious_until_s = -inf
        self.is_known = False
        self._patience = patience
        self._usual = UsualBursts()
        self._frequency = BurstFrequency()
        self._hits = self._trials = 0
        self._first_s = inf
        self._latest_s = -inf
        self._is_latest_calm = True

    @property
    def problem(self) -> Burst | None:
        """The current burst, if it is a problem."""
        return self.burst if self.burst and self.burst.reported_s is not None else None

    @property
    def is_suspect(self) -> bool:
        """Whether there is a problem, or a burst that needs only more time to become one."""
        burst = self.burst
        return burst is not None and (
            burst.reported_s is not None
            or burst.excess >= _MIN_EXCESS
            or burst.streak >= _MIN_STREAK
        )

    @property
    def is_pending(self) -> bool:
        """Whether a suspect burst goes on, but is not a problem yet."""
        if (burst := self.burst) is None or burst.reported_s is not None:
            return False
        return self.is_suspect and not self._has_recovered(burst)

    def add(self, hits: int, trials: int, limit: float, now_s: float) -> None:
        """Add the requests of new reports. `limit` is the tolerated share of hits."""
        self._hits += hits
        self._trials += trials
        self._latest_s = now_s
        if (burst := self.burst) is None:
            if hits <= limit * trials:
                if not self.is_known:
                    self._update_known(limit, now_s)
                return
            burst = self.burst = Burst(now_s, now_s, now_s, now_s)
        burst.excess = max(burst.excess + hits - limit * trials, 0.0)
        burst.peak_excess = max(burst.peak_excess, burst.excess)
        burst.streak = burst.streak + hits if hits >= trials else 0
        burst.calm_hits += hits
        burst.calm_trials += trials
        self._is_latest_calm = hits <= limit * trials
        calm_limit = limit if burst.reported_s is None else limit / 2
        if burst.calm_hits > calm_limit * burst.calm_trials:
            burst.extend(now_s)
            if now_s - burst.start_s < _ROUND_S:
                burst.first_round_s = now_s

    def decide(self, now_s: float) -> Burst | None:
        """Begin or end a problem, if it is time to. Return the burst if it has just ended."""
        if (burst := self.burst) is None:
            return None
        if self._has_ended(burst, now_s):
            self._close(burst, now_s)
            return burst
        if now_s - burst.last_s >= CALM_S and self._has_recovered(burst):
            burst.recovered_s = now_s
        if burst.reported_s is None and self.is_suspect and self._is_problem(burst, now_s):
            burst.reported_s, self.is_known = now_s, True
        return None

    def _update_known(self, limit: float, now_s: float) -> None:
        self._first_s = min(self._first_s, now_s)
        has_enough = self._trials >= _MIN_KNOWN_TRIALS and now_s - self._first_s >= _MIN_KNOWN_S
        self.is_known = has_enough and self._hits <= limit * self._trials

    def _is_problem(self, burst: Burst, now_s: float) -> bool:
        if burst.calm_trials:
            return False
        if self._frequency.is_high(self._hits, self._trials):
            return True
        # All gateways report the same bad moment, so give them time for their next reports.
        if now_s - burst.first_round_s < _ROUND_S:
            return False
        span_s = max(self._patience.min_s, _ROUND_S)
        if burst.is_restart or now_s < self.cautious_until_s:
            span_s = max(span_s, _CAUTIOUS_SPAN_S)
        if (usual := self._usual.get_largest(now_s)) is not None:
            usual_span_s, usual_hits = usual
            span_s = max(span_s, min(2 * usual_span_s + 2 * CALM_S, self._patience.max_s))
            is_outage = burst.streak >= _MIN_STREAK and burst.span_s >= _QUIET_OUTAGE_S
            if not is_outage and burst.hits < min(3 * usual_hits, _MAX_REQUIRED_HITS):
                return False
        # Without later requests, nothing shows that the service has recovered.
        is_silent = now_s - burst.last_s >= CALM_S
        return burst.span_s >= span_s or (is_silent and now_s - burst.start_s >= span_s + CALM_S)

    def _has_ended(self, burst: Burst, now_s: float) -> bool:
        if now_s - self._latest_s >= MAX_SILENCE_S:
            return True
        if burst.reported_s is None and not burst.excess:
            return True
        hold_s = CALM_S if burst.reported_s is None else _HOLD_S
        return now_s - burst.last_s >= hold_s and (self._has_recovered(burst) or burst.is_replaced)

    def _has_recovered(self, burst: Burst) -> bool:
        return self._is_latest_calm and burst.calm_trials * burst.share >= _MISSING_HITS

    def _close(self, burst: Burst, now_s: float) -> None:
        self.burst = None
        if burst.peak_excess >= _MIN_EXCESS:
            self._frequency.add(self._hits, self._trials)
        if weight := self._weigh(burst):
            self._usual.add(burst, weight, now_s)

    def _weigh(self, burst: Burst) -> float:
        """Return how strongly a burst that has ended suggests that such bursts are usual."""
        if burst.is_restart or burst.peak_excess < _NOTABLE_EXCESS:
            return 0.0
        if burst.reported_s is None:
            return 1.0 if burst.peak_excess >= _MIN_EXCESS else 0.34
        if burst.longest_run_s <= _BRIEF_S and burst.span_s <= self._patience.max_s * 2:
            return 1.0
        return 0.34 if burst.span_s < self._patience.max_s / 2 else 0.0

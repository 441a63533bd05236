"""Rate limit for `docker swarm unlock`: exponential backoff after three wrong keys."""

from __future__ import annotations

from dataclasses import dataclass

from skep.api.errors import Unavailable
from skep.process.backoff import Backoff

_FREE_ATTEMPTS = 3
_BACKOFF = Backoff(initial_s=1.0, max_s=60.0)


class TooManyTries(Unavailable):
    """Too many wrong unlock keys were entered; this attempt was rejected without a check."""

    def __init__(self, wait_s: float) -> None:
        super().__init__(f"too many wrong unlock keys: try again in {max(1, round(wait_s))} s")


@dataclass(frozen=True, slots=True)
class UnlockBackoff:
    """The number of consecutive wrong keys, and the earliest time of the next attempt.

    Times are in seconds of a monotonic clock.
    """

    failures: int = 0
    next_attempt_s: float = 0.0

    def check(self, now_s: float) -> None:
        """Raise TooManyTries if the backoff delay has not elapsed."""
        if now_s < self.next_attempt_s:
            raise TooManyTries(self.next_attempt_s - now_s)

    def after_failure(self, now_s: float) -> UnlockBackoff:
        """Return the state after one more wrong key."""
        failures = self.failures + 1
        excess = failures - _FREE_ATTEMPTS
        if excess < 0:
            return UnlockBackoff(failures)
        return UnlockBackoff(failures, now_s + _BACKOFF.delay_s(excess + 1))


NO_FAILURES = UnlockBackoff()

"""Exponential back-off with jitter."""

from __future__ import annotations

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class Backoff:
    """Delays that double from `first_s` to `longest_s`, each reduced randomly by up to `jitter`.

    Jitter keeps many nodes from retrying at the same moment.
    """

    first_s: float
    longest_s: float
    jitter: float = 0.5

    def wait_s(self, failures: int, random: float) -> float:
        """Return the delay after this many consecutive failures.

        `random` is a random number in [0, 1). The exponent is capped at 32 to avoid an overflow.
        """
        delay_s = min(self.first_s * 2.0 ** min(max(failures - 1, 0), 32), self.longest_s)
        return delay_s * (1.0 - self.jitter * random)

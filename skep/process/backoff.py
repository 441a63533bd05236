"""Exponential back-off with jitter."""

from __future__ import annotations

from collections.abc import Callable

from msgspec import Struct

# Returns a number in [0, 1), like `random.random`.
RandomSource = Callable[[], float]


class Backoff(Struct, frozen=True):
    """Delays that double from `initial_s` to `max_s`, each reduced randomly by up to `jitter`.

    Jitter keeps many nodes from retrying at the same moment.
    """

    initial_s: float
    max_s: float
    jitter: float = 0.5

    def delay_s(self, failures: int, random: float = 0.0) -> float:
        """Return the delay after this many consecutive failures.

        `random` is a random number in [0, 1); without it, there is no jitter. The exponent is
        capped at 32 to avoid an overflow.
        """
        base_s = min(self.initial_s * 2.0 ** min(max(failures - 1, 0), 32), self.max_s)
        return base_s * (1.0 - self.jitter * random)

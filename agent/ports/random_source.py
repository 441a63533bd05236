"""A port for random numbers, so that tests can control them."""

from __future__ import annotations

from collections.abc import Callable

# Returns a number in [0, 1), like `random.random`.
RandomSource = Callable[[], float]

"""A port for random numbers, so that tests can control them."""

from __future__ import annotations

from collections.abc import Callable

# Returns a number from 0 to 1, 1 not included.
Chance = Callable[[], float]

"""The type of a random number source, which is injected so that tests can control it."""

from __future__ import annotations

from collections.abc import Callable

# Returns a number in [0, 1), like `random.random`.
RandomSource = Callable[[], float]

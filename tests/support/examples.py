"""The number of examples that a property test draws."""

from __future__ import annotations

import os

FACTOR = int(os.environ.get("SKEP_EXAMPLES_FACTOR", "1"))
IS_LONG = "SKEP_EXAMPLES_FACTOR" in os.environ
"""Set by `make test-long`, which draws fresh seeds and has no time limit."""


def scaled(count: int) -> int:
    """Return `count` under `make test`, and a multiple of it under `make test-long`."""
    return count * FACTOR

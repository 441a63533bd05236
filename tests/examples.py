"""The number of examples that a property test draws."""

from __future__ import annotations

import os

FACTOR = int(os.environ.get("SKEP_EXAMPLES_FACTOR", "1"))
"""Above 1 under `make test-long`, which also draws fresh seeds."""


def scaled(count: int) -> int:
    """Return `count` under `make test`, and a multiple of it under `make test-long`."""
    return count * FACTOR

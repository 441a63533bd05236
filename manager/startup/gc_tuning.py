"""Tune the garbage collector so that it scans the store's objects only once, while they are young.

They have no cycles, and a full collection of a million objects would pause the process for a
second.
"""

from __future__ import annotations

import gc
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from typing import Any, Final

# Net allocations between collections of the youngest generation. Few objects are in reference
# cycles, and Python's default of 700 costs a tenth of the manager's CPU time under load.
_GEN0_THRESHOLD: Final = 20_000
FREEZE_AFTER_CHANGES: Final = 2_000
"""Surviving objects are frozen after this many changes of the store. That also freezes all other
objects that are alive at that moment, so it should not happen too often."""


@contextmanager
def tuned_gc(get_change_count: Callable[[], int]) -> Iterator[None]:
    """Tune the collector during the block.

    `get_change_count` returns the number of changes to the store so far.
    """
    frozen_at = 0

    def on_collection(phase: str, info: Mapping[str, Any]) -> None:
        nonlocal frozen_at
        if (
            phase == "stop"
            and info["generation"] == 0
            and get_change_count() - frozen_at >= FREEZE_AFTER_CHANGES
        ):
            frozen_at = get_change_count()
            gc.freeze()

    thresholds = gc.get_threshold()
    gc.set_threshold(_GEN0_THRESHOLD)
    gc.callbacks.append(on_collection)
    try:
        yield
    finally:
        gc.callbacks.remove(on_collection)
        gc.set_threshold(*thresholds)

"""Import large modules without the garbage collector, since their objects live until the end."""

from __future__ import annotations

import gc
from collections.abc import Iterator
from contextlib import contextmanager


@contextmanager
def lasting_imports() -> Iterator[None]:
    """Pause the garbage collector within the block; then exempt all present objects from it."""
    gc.disable()
    try:
        yield
        gc.freeze()
    finally:
        gc.enable()

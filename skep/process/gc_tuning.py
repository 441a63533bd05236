"""Import large modules with the garbage collector off, since their objects live until exit."""

from __future__ import annotations

import gc
from collections.abc import Iterator
from contextlib import contextmanager


@contextmanager
def freeze_imports() -> Iterator[None]:
    """Disable the garbage collector during the block, and then call `gc.freeze`."""
    gc.disable()
    try:
        yield
        gc.freeze()
    finally:
        gc.enable()

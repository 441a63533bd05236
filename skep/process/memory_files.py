"""In-memory files (memfd), which keep private keys off the disk if a library needs a path."""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import contextmanager

from skep.process import linux


@contextmanager
def open_memory_file(content: bytes) -> Iterator[str]:
    """Yield a path at which this process can read `content`."""
    with os.fdopen(linux.memfd_create("skep"), "wb") as file:
        file.write(content)
        file.flush()
        yield f"/proc/self/fd/{file.fileno()}"

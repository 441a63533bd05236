"""Keep one object's failure from ending a loop that serves the others."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager

import structlog

from api.errors import Unavailable

log = structlog.get_logger(__name__)

RETRY_S = 10.0


@contextmanager
def isolate(
    kind: str, object_id: str, retry: Callable[[str], None] | None = None
) -> Iterator[None]:
    """Log an error of the block instead of raising it, and call `retry` with the object's id.

    Errors:  Unavailable, which concerns all objects.
    """
    try:
        yield
    except Unavailable:
        raise
    except Exception:
        log.exception("loop.object_failed", kind=kind, object_id=object_id)
        if retry is not None:
            retry(object_id)

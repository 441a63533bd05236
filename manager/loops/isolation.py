"""Error isolation for control loops: a failure on one object must not stop the loop."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager

import structlog

from skep.api.errors import Unavailable

log = structlog.get_logger(__name__)

RETRY_S = 10.0


@contextmanager
def isolate(
    kind: str, object_id: str, retry: Callable[[str], None] | None = None
) -> Iterator[None]:
    """Catch and log an exception in the block, then call `retry` with the object's id.

    Errors:  Unavailable is re-raised, since it affects all objects.
    """
    try:
        yield
    except Unavailable:
        raise
    except Exception:
        log.exception("loop.object_failed", kind=kind, object_id=object_id)
        if retry is not None:
            retry(object_id)

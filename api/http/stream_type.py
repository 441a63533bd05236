"""Media types of output streams, which tell newer clients whether a stream has frames."""

from __future__ import annotations

RAW = "application/vnd.docker.raw-stream"
MULTIPLEXED = "application/vnd.docker.multiplexed-stream"
_MULTIPLEXED_SINCE = (1, 42)


def stream_media_type(*, tty: bool, version: tuple[int, int]) -> str:
    """Return the type for a client of this API version; before 1.42 all streams were called raw."""
    return RAW if tty or version < _MULTIPLEXED_SINCE else MULTIPLEXED

"""Content types of output streams, which indicate whether a stream is multiplexed or raw."""

from __future__ import annotations

RAW = "application/vnd.docker.raw-stream"
MULTIPLEXED = "application/vnd.docker.multiplexed-stream"
_MULTIPLEXED_SINCE = (1, 42)


def stream_media_type(*, tty: bool, version: tuple[int, int]) -> str:
    """Return a stream's content type. Before API 1.42, every stream was labelled as raw."""
    return RAW if tty or version < _MULTIPLEXED_SINCE else MULTIPLEXED

"""Progress events of a build: the vertexes, statuses, logs and warnings of `Control.Status`.

The `step` field of a status, log or warning is the ID of its vertex.

Source:  the fields of BuildKit's status stream.
"""

from __future__ import annotations

from msgspec import Struct

CANCELED = "context canceled"  # clients show an error with this suffix as CANCELED
IMAGE_EXISTS = "image exists already"  # the exporter's status line for an unchanged image


class Vertex(Struct, frozen=True, kw_only=True, tag="step"):
    """The current state of a step, sent in full at each change.

    Times are in nanoseconds, 0 if not reached yet. `lines` are its first and last Dockerfile lines,
    (0, 0) for an internal step.
    """

    id: str
    name: str
    inputs: tuple[str, ...] = ()
    lines: tuple[int, int] = (0, 0)
    is_cached: bool = False
    started_ns: int = 0
    completed_ns: int = 0
    error: str = ""


class VertexStatus(Struct, frozen=True, kw_only=True, tag="status"):
    """A status line of a vertex, such as a transfer. `id` is the text shown; counts are bytes."""

    id: str
    step: str
    name: str = ""
    current: int = 0
    total: int = 0
    at_ns: int = 0
    started_ns: int = 0
    completed_ns: int = 0


class VertexLog(Struct, frozen=True, kw_only=True, tag="log"):
    """Output of a step; stream 1 is stdout, 2 stderr."""

    step: str
    stream: int
    data: bytes
    at_ns: int


class VertexWarning(Struct, frozen=True, kw_only=True, tag="warning"):
    """A lint warning, or a warning about an option."""

    step: str
    short: str
    detail: tuple[str, ...] = ()
    url: str = ""
    level: int = 1
    filename: str = ""
    source: bytes = b""
    lines: tuple[tuple[int, int], ...] = ()


ProgressEvent = Vertex | VertexStatus | VertexLog | VertexWarning

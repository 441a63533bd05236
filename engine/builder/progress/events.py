"""What happens during a build, as clients are shown it.

Source:  the fields of BuildKit's status stream.
"""

from __future__ import annotations

from msgspec import Struct

CANCELED = "context canceled"  # an error with this ending is shown as CANCELED
IMAGE_EXISTS = "image exists already"  # the export's line when a build changed nothing


class Vertex(Struct, frozen=True, kw_only=True, tag="step"):
    """A step as it stands now; sent whole at each change. Times are nanoseconds, 0 for not yet.

    `lines` are its first and last in the Dockerfile, (0, 0) for a step that is not written there.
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
    """A line below a step: a transfer, a layer; `id` is the text shown, counts are bytes."""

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
    """A finding of the build checks."""

    step: str
    short: str
    detail: tuple[str, ...] = ()
    url: str = ""
    level: int = 1
    filename: str = ""
    source: bytes = b""
    lines: tuple[tuple[int, int], ...] = ()


ProgressEvent = Vertex | VertexStatus | VertexLog | VertexWarning

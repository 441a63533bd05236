"""Errors of a build as BuildKit's clients are told them, with the lines of the Dockerfile."""

from __future__ import annotations

from google.protobuf.any_pb2 import Any

from api.errors import SkepError
from engine.builder.buildkit.http2.status import UNKNOWN, code_of
from engine.builder.buildkit.progress import ranges, source_info
from engine.builder.dockerfile.errors import DockerfileError
from protos.buildkit.errors_pb2 import Source
from protos.buildkit.status_pb2 import Status

_SOURCE = "errdefs.Source"
_MESSAGE_LIMIT = 4_000  # characters: it travels in a header, and whole in the details
_SOURCE_LIMIT = 512 << 10


class Returned(SkepError):
    """An error with which a client itself ended its build: it is to be told the same again."""

    def __init__(self, status: Status) -> None:
        super().__init__(status.message)
        self.status = status


def to_status(error: SkepError) -> Status:
    """Return an error as it travels; one of the Dockerfile's brings the lines that it is about."""
    if isinstance(error, Returned):
        return error.status
    if not isinstance(error, DockerfileError):
        return Status(code=code_of(error), message=error.message)
    status = Status(code=UNKNOWN, message=error.message)
    if error.lines and len(error.source) <= _SOURCE_LIMIT:
        info = source_info(error.filename, error.source)
        detail = Source(info=info, ranges=ranges(error.lines))
        status.details.append(Any(type_url=_SOURCE, value=detail.SerializeToString()))
    return status


def describe(error: SkepError) -> tuple[int, str, bytes]:
    """Return an error as a call ends with it."""
    status = to_status(error)
    return status.code or UNKNOWN, status.message[:_MESSAGE_LIMIT], status.SerializeToString()

"""Convert build errors to gRPC statuses, with the Dockerfile lines that they refer to."""

from __future__ import annotations

from google.protobuf.any_pb2 import Any

from engine.builder.buildkit.progress import to_ranges, to_source_info
from engine.builder.dockerfile.errors import DockerfileError
from protos.buildkit.errors_pb2 import Source
from protos.buildkit.status_pb2 import Status
from skep.api.errors import SkepError
from skep.transport.h2.status import UNKNOWN, to_grpc_code

_SOURCE_TYPE_URL = "errdefs.Source"
_MAX_MESSAGE_LENGTH = 4_000  # limit for grpc-message; the status details hold the full text
_MAX_SOURCE_BYTES = 512 << 10


class ClientReportedError(SkepError):
    """An error reported by the client, returned to it unchanged."""

    def __init__(self, status: Status) -> None:
        super().__init__(status.message)
        self.status = status


def to_status(error: SkepError) -> Status:
    """Convert an error to a gRPC status, with source lines for Dockerfile errors."""
    if isinstance(error, ClientReportedError):
        return error.status
    if not isinstance(error, DockerfileError):
        return Status(code=to_grpc_code(error), message=error.message)
    status = Status(code=UNKNOWN, message=error.message)
    if error.lines and len(error.source) <= _MAX_SOURCE_BYTES:
        info = to_source_info(error.filename, error.source)
        detail = Source(info=info, ranges=to_ranges(error.lines))
        status.details.append(Any(type_url=_SOURCE_TYPE_URL, value=detail.SerializeToString()))
    return status


def to_trailers(error: SkepError) -> tuple[int, str, bytes]:
    """Return the code, message and details for the trailers of a failed call."""
    status = to_status(error)
    return status.code or UNKNOWN, status.message[:_MAX_MESSAGE_LENGTH], status.SerializeToString()

"""Convert between gRPC status codes and Skep's errors."""

from __future__ import annotations

from collections.abc import Mapping

from skep.api.errors import (
    Conflict,
    Expired,
    Forbidden,
    Internal,
    InvalidArgument,
    NotFound,
    SkepError,
    Unauthenticated,
    Unavailable,
    Unsupported,
)
from skep.transport.core.metadata import STATUS_CODES, parse_status

CANCELLED = STATUS_CODES.index("CANCELLED")
UNKNOWN = STATUS_CODES.index("UNKNOWN")
_ERROR_CLASS_BY_CODE: Mapping[str, type[SkepError]] = {
    "INVALID_ARGUMENT": InvalidArgument,
    "DEADLINE_EXCEEDED": Expired,
    "NOT_FOUND": NotFound,
    "ALREADY_EXISTS": Conflict,
    "PERMISSION_DENIED": Forbidden,
    "FAILED_PRECONDITION": Conflict,
    "ABORTED": Conflict,
    "UNIMPLEMENTED": Unsupported,
    "UNAVAILABLE": Unavailable,
    "UNAUTHENTICATED": Unauthenticated,
}


def to_grpc_code(error: SkepError) -> int:
    """Return the number of an error's gRPC code."""
    return STATUS_CODES.index(error.grpc) or UNKNOWN


def parse_trailers(trailers: Mapping[str, str]) -> SkepError | None:
    """Return the error in a call's trailers, None for success."""
    if not trailers.get("grpc-status"):
        return Unavailable(
            f"the client sent no gRPC status (HTTP status {trailers.get(':status', 'none')})"
        )
    code, message = parse_status(trailers)
    if code == "OK":
        return None
    error_class = _ERROR_CLASS_BY_CODE.get(code, Internal)
    return error_class(message or f"the client's gRPC status is {code}")

"""Convert between gRPC status codes and Skep's errors."""

from __future__ import annotations

from collections.abc import Mapping
from urllib.parse import unquote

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

# Source: gRPC, "Status codes and their use in gRPC"; a code is its index here.
_CODES = (
    "OK", "CANCELLED", "UNKNOWN", "INVALID_ARGUMENT", "DEADLINE_EXCEEDED", "NOT_FOUND",
    "ALREADY_EXISTS", "PERMISSION_DENIED", "RESOURCE_EXHAUSTED", "FAILED_PRECONDITION", "ABORTED",
    "OUT_OF_RANGE", "UNIMPLEMENTED", "INTERNAL", "UNAVAILABLE", "DATA_LOSS", "UNAUTHENTICATED",
)  # fmt: skip
CANCELLED = _CODES.index("CANCELLED")
UNKNOWN = _CODES.index("UNKNOWN")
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
    return _CODES.index(error.grpc) or UNKNOWN


def parse_trailers(trailers: Mapping[str, str]) -> SkepError | None:
    """Return the error in a call's trailers, None for success."""
    code = trailers.get("grpc-status", "")
    if code == "0":
        return None
    if not code:
        return Unavailable(
            f"the client sent no gRPC status (HTTP status {trailers.get(':status', 'none')})"
        )
    name = (
        _CODES[int(code)]
        if code.isdecimal() and len(code) < 3 and int(code) < len(_CODES)
        else "UNKNOWN"
    )
    message = unquote(trailers.get("grpc-message", ""))
    return _ERROR_CLASS_BY_CODE.get(name, Internal)(
        message or f"the client's gRPC status is {name}"
    )

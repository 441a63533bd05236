"""Propagate errors across gRPC: a SkepError raised in a manager is raised again in the caller.

The gRPC status carries the message. The trailing metadata `skep-error` lists the error's class and
its base classes, most derived first. The caller raises the first class that its version defines.
An overloaded manager also sets `skep-retry-after` to the number of seconds to wait before a retry.
"""

from __future__ import annotations

import sys
from collections.abc import Iterator, Mapping
from contextlib import contextmanager

from skep.api.errors import (
    Conflict,
    Expired,
    Forbidden,
    Internal,
    InvalidArgument,
    NotFound,
    Overloaded,
    SkepError,
    Unauthenticated,
    Unavailable,
    Unsupported,
)

_METADATA_KEY = "skep-error"
_RETRY_AFTER_KEY = "skep-retry-after"
_MESSAGE_LIMIT_CHARS = 2_000  # a status travels in a header of at most 8 KiB
_ERROR_CLASS_BY_CODE: dict[str, type[SkepError]] = {
    "INVALID_ARGUMENT": InvalidArgument,
    "OUT_OF_RANGE": InvalidArgument,
    "FAILED_PRECONDITION": Conflict,
    "ABORTED": Conflict,
    "ALREADY_EXISTS": Conflict,
    "UNAUTHENTICATED": Unauthenticated,
    "PERMISSION_DENIED": Forbidden,
    "NOT_FOUND": NotFound,
    "DEADLINE_EXCEEDED": Expired,
    "UNIMPLEMENTED": Unsupported,
    "UNAVAILABLE": Unavailable,
    "RESOURCE_EXHAUSTED": InvalidArgument,
}


@contextmanager
def translate_rpc_errors() -> Iterator[None]:
    """Convert grpcio errors raised in the block back to the SkepErrors that the manager raised.

    Other gRPC errors are mapped by status code: for example, a connection failure becomes
    Unavailable, and a timeout becomes Expired. Cancellation is not converted.
    """
    try:
        yield
    except Exception as cause:
        # Avoid importing grpcio, which is large: if it is not loaded, the error is not from it.
        aio = sys.modules.get("grpc.aio")
        if aio is None or not isinstance(cause, aio.AioRpcError):
            raise
        metadata = cause.trailing_metadata() or {}
        raise from_status(cause.code().name, cause.details() or "", metadata) from cause


def from_status(code: str, details: str, metadata: Mapping[str, str]) -> SkepError:
    """Return the SkepError for a failed call; `code` is a status code name such as NOT_FOUND."""
    names = metadata.get(_METADATA_KEY, "")
    message = details or code.lower().replace("_", " ")
    failure = _recreate_error(_find_error_class(names, code), message)
    if metadata and isinstance(failure, Overloaded):
        failure.retry_after_s = int(metadata.get(_RETRY_AFTER_KEY, "1"))
    return failure


def to_status_code(error: SkepError) -> str:
    """Return the name of the gRPC status code for the error."""
    return "INTERNAL" if error.grpc == "OK" else error.grpc


def to_status_details(error: SkepError) -> str:
    """Return the error's message, truncated to fit in a header."""
    if len(error.message) <= _MESSAGE_LIMIT_CHARS:
        return error.message
    return error.message[: _MESSAGE_LIMIT_CHARS - 1] + "…"


def to_trailing_metadata(error: SkepError) -> tuple[tuple[str, str], ...]:
    """Return the trailing metadata that names the error's classes."""
    classes = [
        error_class for error_class in type(error).__mro__ if issubclass(error_class, SkepError)
    ]
    names = (_METADATA_KEY, ",".join(error_class.__name__ for error_class in classes))
    if isinstance(error, Overloaded):
        return names, (_RETRY_AFTER_KEY, str(error.retry_after_s))
    return (names,)


def _find_error_class(names: str, code: str) -> type[SkepError]:
    if names:
        by_name = {error_class.__name__: error_class for error_class in _iter_subclasses(SkepError)}
        for name in names.split(","):
            if name in by_name:
                return by_name[name]
    return _ERROR_CLASS_BY_CODE.get(code, Internal)


def _iter_subclasses(error_class: type[SkepError]) -> Iterator[type[SkepError]]:
    yield error_class
    for subclass in error_class.__subclasses__():
        yield from _iter_subclasses(subclass)


def _recreate_error(error_class: type[SkepError], message: str) -> SkepError:
    """Create an error with the received message, bypassing the `__init__` that would format one."""
    error = error_class.__new__(error_class)
    SkepError.__init__(error, message)
    return error

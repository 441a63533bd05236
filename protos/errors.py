"""Propagate errors across gRPC: a SkepError raised in a manager is raised again in the caller.

The gRPC status carries the message. The trailing metadata `skep-error` lists the error's class and
its base classes, most derived first. The caller raises the first class that its version defines.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from typing import cast

import grpc
import grpc.aio

from api.errors import (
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

_METADATA_KEY = "skep-error"
_MESSAGE_LIMIT = 2_000  # characters; a status travels in a header of at most 8 KiB
_BY_CODE: dict[grpc.StatusCode, type[SkepError]] = {
    grpc.StatusCode.INVALID_ARGUMENT: InvalidArgument,
    grpc.StatusCode.OUT_OF_RANGE: InvalidArgument,
    grpc.StatusCode.FAILED_PRECONDITION: Conflict,
    grpc.StatusCode.ABORTED: Conflict,
    grpc.StatusCode.ALREADY_EXISTS: Conflict,
    grpc.StatusCode.UNAUTHENTICATED: Unauthenticated,
    grpc.StatusCode.PERMISSION_DENIED: Forbidden,
    grpc.StatusCode.NOT_FOUND: NotFound,
    grpc.StatusCode.DEADLINE_EXCEEDED: Expired,
    grpc.StatusCode.UNIMPLEMENTED: Unsupported,
    grpc.StatusCode.UNAVAILABLE: Unavailable,
    grpc.StatusCode.RESOURCE_EXHAUSTED: InvalidArgument,
}


@contextmanager
def translate_rpc_errors() -> Iterator[None]:
    """Convert errors of gRPC calls in the block to the SkepErrors that the manager raised.

    Other errors are converted by their code: Unavailable without a connection, Expired after the
    caller's timeout. Cancellation is not converted.
    """
    try:
        yield
    except grpc.aio.AioRpcError as cause:
        raise from_status(cause) from cause


def from_status(error: grpc.aio.AioRpcError) -> SkepError:
    """Return the SkepError of a failed call."""
    # The stubs declare a tuple; the library returns its Metadata, which is a mapping.
    metadata = cast("grpc.aio.Metadata | None", error.trailing_metadata())
    names = str(metadata.get(_METADATA_KEY, "")) if metadata else ""
    message = error.details() or error.code().name.lower().replace("_", " ")
    return _rebuild(_find_error_class(names, error.code()), message)


def code_of(error: SkepError) -> grpc.StatusCode:
    """Return the gRPC status code for the error."""
    code = grpc.StatusCode.__members__[error.grpc]
    return grpc.StatusCode.INTERNAL if code is grpc.StatusCode.OK else code


def details_of(error: SkepError) -> str:
    """Return the error's message, truncated to fit in a header."""
    if len(error.message) <= _MESSAGE_LIMIT:
        return error.message
    return error.message[: _MESSAGE_LIMIT - 1] + "…"


def metadata_of(error: SkepError) -> tuple[tuple[str, str], ...]:
    """Return the trailing metadata that names the error's classes."""
    classes = [kind for kind in type(error).__mro__ if issubclass(kind, SkepError)]
    return ((_METADATA_KEY, ",".join(kind.__name__ for kind in classes)),)


def _find_error_class(names: str, code: grpc.StatusCode) -> type[SkepError]:
    if names:
        by_name = {kind.__name__: kind for kind in _subclasses(SkepError)}
        for name in names.split(","):
            if name in by_name:
                return by_name[name]
    return _BY_CODE.get(code, Internal)


def _subclasses(kind: type[SkepError]) -> Iterator[type[SkepError]]:
    yield kind
    for subclass in kind.__subclasses__():
        yield from _subclasses(subclass)


def _rebuild(kind: type[SkepError], message: str) -> SkepError:
    """Create an error with the received message, bypassing the `__init__` that would format one."""
    error = kind.__new__(kind)
    SkepError.__init__(error, message)
    return error

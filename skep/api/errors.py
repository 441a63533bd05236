"""The errors that Skep returns to clients: HTTP status, gRPC code and message.

Clients match on messages, so each is defined only once, in its class. An error that only one
feature raises is defined in that feature's package; shared errors are defined here.

The HTTP status codes follow the responses that Engine API 1.56 documents for each operation.
"""

from __future__ import annotations

import re
from typing import ClassVar


class SkepError(Exception):
    """Base class of all errors that are returned to clients, with `message` as their text."""

    http: ClassVar[int] = 500
    grpc: ClassVar[str] = "INTERNAL"

    def __init__(self, message: str) -> None:
        super().__init__(message)
        self.message = message


class InvalidArgument(SkepError):
    """The request is invalid: 400."""

    http = 400
    grpc = "INVALID_ARGUMENT"


class Unauthenticated(SkepError):
    """The client is not authenticated: 401."""

    http = 401
    grpc = "UNAUTHENTICATED"


class TooManyFailures(Unauthenticated):
    """Authentication has failed too often for the client's address: 429, with Retry-After."""

    http = 429

    def __init__(self, reason: str, retry_after_s: int) -> None:
        super().__init__(f"too many failed attempts, try again in {retry_after_s} s: {reason}")
        self.retry_after_s = retry_after_s


class Forbidden(SkepError):
    """The client lacks permission: 403."""

    http = 403
    grpc = "PERMISSION_DENIED"


class PermissionDenied(Forbidden):
    """The access policy refuses the request. The audit log records these errors as refusals."""

    def __init__(self, reason: str) -> None:
        super().__init__(f"permission denied: {reason}")
        self.reason = reason


class NotFound(SkepError):
    """There is no such object: 404."""

    http = 404
    grpc = "NOT_FOUND"


class Conflict(SkepError):
    """The request conflicts with the object's state (in use, exists, stale): 409."""

    http = 409
    grpc = "ABORTED"


class NotModified(SkepError):
    """The object is already in the requested state: 304, without a body."""

    http = 304
    grpc = "OK"


class Internal(SkepError):
    """The server failed: 500."""


class Expired(SkepError):
    """An operation timed out: 500."""

    grpc = "DEADLINE_EXCEEDED"


class Unsupported(SkepError):
    """The feature is not implemented, or the kernel does not support it: 501."""

    http = 501
    grpc = "UNIMPLEMENTED"


class Unavailable(SkepError):
    """No quorum, no manager, or not ready yet: 503."""

    http = 503
    grpc = "UNAVAILABLE"


class Overloaded(Unavailable):
    """The server is overloaded and did not process the request: 503, with Retry-After."""

    def __init__(self, reason: str, retry_after_s: int = 1) -> None:
        super().__init__(
            f"the manager is overloaded ({reason}): try again in {retry_after_s} s; "
            "`skep status` shows its state"
        )
        self.retry_after_s = retry_after_s


class NoSpaceLeft(Internal):
    """The disk is full. Callers delete partial results instead of keeping them for a retry."""

    def __init__(self, detail: str) -> None:
        super().__init__(f"no space left on device: {detail}")


class NoSuchContainer(NotFound):
    """No container has this id, name or unique id prefix."""

    def __init__(self, ref: str) -> None:
        super().__init__(f"No such container: {ref}")


class NoSuchImage(NotFound):
    """No image has this reference or id."""

    def __init__(self, ref: str) -> None:
        super().__init__(f"No such image: {ref}")


class NoSuchNetwork(NotFound):
    """No network has this name or id."""

    def __init__(self, ref: str) -> None:
        super().__init__(f"network {ref} not found")


class NoSuchVolume(NotFound):
    """No volume has this name."""

    def __init__(self, name: str) -> None:
        super().__init__(f"get {name}: no such volume")


class NoSuchExec(NotFound):
    """No exec instance has this id."""

    def __init__(self, exec_id: str) -> None:
        super().__init__(f"No such exec instance: {exec_id}")


class AmbiguousPrefix(InvalidArgument):
    """An id prefix matches more than one object."""

    def __init__(self, prefix: str) -> None:
        super().__init__(f"multiple IDs found with provided prefix: {prefix}")


def strip_rpc_prefix(message: str) -> str:
    """Return a message without `rpc error: code = … desc = `, which only Docker's clients need."""
    return re.sub(r"^rpc error: code = \w+ desc = ", "", message)

"""Choose the requests that the audit log records, and the moments at which it does."""

from __future__ import annotations

from typing import Final

from api.access.operation import Operation, Reach, Server, Transfer
from api.access.request import AccessResult

_PLAIN_READS: Final = frozenset({"list", "inspect", "watch", "use"})
_GRPC: Final = Server.BUILDKIT | Server.BUILD_CLIENT
_ALWAYS: Final = frozenset({"ControlSolve", "ControlPrune", "SwarmInspect"})
"""The gRPC calls that stand for a build and a prune, and a read that shows join tokens."""
_AUXILIARY: Final = frozenset(
    {"ContainerExec", "ExecResize", "ContainerResize", "ContainerArchiveInfo", "Session"}
)
"""These only prepare or accompany a request that is recorded."""


def is_recorded(operation: Operation) -> bool:
    """Return whether allowed requests for an operation are recorded. Refused ones always are."""
    name = operation.name
    if operation.action in _PLAIN_READS or name in _AUXILIARY or operation.server in _GRPC:
        return name in _ALWAYS
    return True


def get_opening_result(operation: Operation) -> AccessResult | None:
    """Return the result to record before a stream sends data; None if only its end is recorded."""
    if operation.transfer is Transfer.HIJACK:
        return AccessResult.STARTED
    return AccessResult.SUCCEEDED if operation.method == "GET" else None


def is_end_recorded(opening: AccessResult | None, result: AccessResult) -> bool:
    """Return whether a request's end needs a record. A read needs a second one only if it broke."""
    is_broken = result not in {AccessResult.SUCCEEDED, AccessResult.CANCELLED}
    return opening is not AccessResult.SUCCEEDED or is_broken


def is_refusal(operation: Operation, result: AccessResult) -> bool:
    """Return whether a client without rights can cause such a record, and so a flood of them."""
    is_open = operation.reach in {Reach.PUBLIC, Reach.SELF}
    return result is AccessResult.REFUSED or (is_open and result is not AccessResult.SUCCEEDED)

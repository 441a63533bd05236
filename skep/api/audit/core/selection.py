"""Choose the requests that the audit log records, and when it records them."""

from __future__ import annotations

from typing import Final

from skep.api.access.operation import Operation, Reach, Server, Transfer
from skep.api.access.request import AccessRequest, AccessResult
from skep.api.access.unrestricted import UNRESTRICTED

_PLAIN_READS: Final = frozenset({"list", "inspect", "watch", "use"})
_GRPC: Final = Server.BUILDKIT | Server.BUILD_CLIENT
_ALWAYS: Final = frozenset({"ControlSolve", "ControlPrune", "ControlUpdateBuildHistory"})
"""The gRPC calls that represent a build, a prune, and a change of the history."""
_AUXILIARY: Final = frozenset(
    {
        *("ContainerExec", "ExecResize", "ContainerResize", "ContainerArchiveInfo", "Session"),
        "OneOffRenew",
    }
)
"""These only prepare or accompany a request that is recorded."""


def get_verb(request: AccessRequest) -> str:
    """Return a record's verb. For two operations, the table has only the least right needed."""
    match request.operation.name:
        case "ServiceUpdate":
            return "update"
        case "SwarmInspect" if (
            request.granted is UNRESTRICTED
        ):  # an administrator gets the join tokens
            return "reveal"
        case _:
            return request.operation.action


def is_recorded(request: AccessRequest) -> bool:
    """Return whether an allowed request is recorded. A refused one always is."""
    operation = request.operation
    name = operation.name
    if get_verb(request) in _PLAIN_READS or name in _AUXILIARY or operation.server in _GRPC:
        return name in _ALWAYS
    return True


def changes_settings(operation: Operation) -> bool:
    """Return whether an operation creates an object, or changes its settings."""
    is_membership = operation.name in {"NetworkConnect", "NetworkDisconnect"}
    return operation.action in {"create", "update"} and not is_membership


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

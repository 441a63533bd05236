"""A request on its way through the access check, and its result."""

from __future__ import annotations

from enum import StrEnum
from typing import TYPE_CHECKING

from msgspec import Struct

from api.access.operation import Operation
from api.access.principal import Principal

if TYPE_CHECKING:
    from api.access.rights import Rights


class OwnedObject(Struct, frozen=True):
    """The object that a request's path names.

    stack:  its owner; "" if it has none.
    id:     replaces the name or prefix in the path, so that the route acts on the object that was
            checked; "" leaves the path as it is.
    """

    stack: str
    id: str = ""


class AccessRequest(Struct):
    """A principal's request for an operation. The authorizer fills in the fields after `target`.

    target:      the name or id in the request's path, as the client wrote it; "" if there is none.
    user:        the principal's name in grants; "" without a policy, or if it is unknown.
    rights:      None if nothing restricts the request: for an administrator, or without a policy.
    expires_s:   when the principal's credential expires, in seconds since the epoch.
    is_revoked:  the request was cancelled because the principal lost its rights.
    """

    operation: Operation
    principal: Principal
    target: str = ""
    user: str = ""
    rights: Rights | None = None
    owned: OwnedObject | None = None
    expires_s: int | None = None
    is_revoked: bool = False


class AccessResult(StrEnum):
    """How a request ended."""

    SUCCEEDED = "succeeded"
    REFUSED = "refused"  # by the policy
    REVOKED = "revoked"  # the principal lost its rights while the request ran
    FAILED = "failed"
    CANCELLED = "cancelled"  # the client disconnected, or the server stopped

"""The state that the authorizer and the audit log keep for a request."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from enum import StrEnum

from msgspec import Struct, field

from skep.api.access.operation import Operation
from skep.api.access.principal import Principal
from skep.api.access.rights import Rights
from skep.api.access.unrestricted import Unrestricted
from skep.api.errors import PermissionDenied


class NotChecked(PermissionDenied):
    """Code asked for the rights of a request that has not passed the access check."""

    def __init__(self) -> None:
        super().__init__("the request has not passed the access check")


class OwnedObject(Struct, frozen=True):
    """The object named in a request's path, and its owner.

    stack:  its owner; "" if it has none.
    id:     replaces the name or prefix in the path, so that the route acts on the object that was
            checked; "" leaves the path as it is.
    """

    stack: str
    id: str = ""
    name: str = ""


Detail = str | int | bool | list[str]


class AccessResult(StrEnum):
    """How a request ended."""

    SUCCEEDED = "succeeded"
    STARTED = "started"  # a session has begun; a second record reports its end
    REFUSED = "refused"  # by the policy
    REVOKED = "revoked"  # the principal lost its rights while the request ran
    FAILED = "failed"
    CANCELLED = "cancelled"  # the client disconnected, or the server stopped
    UNKNOWN = "unknown"  # the leader was lost, so the change may or may not have been applied


@dataclass(slots=True, repr=False)
class Exchange:
    """The parts of a request and its response that the audit log may use. Some are secret.

    body:      the decoded request body, if it is valid.
    response:  the response body, or the last chunk of a streamed response.
    """

    path: str = ""
    query: bytes = b""
    has_body: bool = False
    body: object = None
    status: int = 0
    response: bytes = b""
    is_truncated: bool = False


class ObjectState(Struct, frozen=True, kw_only=True):
    """A snapshot of an object, for the audit log.

    name:          "" for a cluster-wide singleton.
    fields:        its settings, as a value that msgspec can encode. They may be secret.
    references:    the objects it uses, such as `secret:shop_key`. They must not be secret.
    entitlements:  the entitlements that a restricted user needs to write it.
    """

    kind: str
    id: str
    name: str = ""
    stack: str = ""
    fields: object = None
    references: frozenset[str] = frozenset()
    entitlements: frozenset[str] = frozenset()


class ObjectChange(Struct, frozen=True, kw_only=True):
    """The change that a request has made to one object. It contains no secret data.

    sign:            `+` if the object is new, `-` if it is removed; else "".
    paths:           the paths of the changed fields, marked with `+` or `-` like the object.
    added, removed:  the references that were added to and removed from the object.
    revision:        the number of a service's new revision; 0 if there is none.
    """

    kind: str
    id: str
    name: str
    stack: str
    sign: str
    paths: list[str]
    added: list[str]
    removed: list[str]
    entitlements: list[str]
    revision: int = 0


class AuditedObject(Struct, frozen=True):
    """One of the objects of a request that can concern several stacks."""

    name: str
    stack: str
    details: dict[str, Detail] = field(default_factory=dict)


class AuditAnnotations(Struct):
    """Extra data for a request's audit record. Routes must not add secrets to it.

    name, stack:   the object's name and owner, if the path does not contain them.
    objects:       if set, each gets its own record, so that a stack's admin sees only that stack's.
    user:          the user who is trying to log in.
    error:         a failure that the route reports inside a successful response.
    old_state:     a snapshot of the object before a daemon changed it. Managers do not need it,
                   because their store fills in `changes` directly.
    is_delegated:  the request was forwarded to another process, which writes the audit record.
    """

    request_id: str = ""
    name: str = ""
    stack: str = ""
    user: str = ""
    error: str = ""
    details: dict[str, Detail] = field(default_factory=dict)
    objects: list[AuditedObject] = field(default_factory=list)
    target_object: OwnedObject | None = None
    exchange: Exchange = field(default_factory=Exchange)
    changes: list[ObjectChange] = field(default_factory=list)
    old_state: ObjectState | None = None
    stream_start_result: AccessResult | None = None
    is_delegated: bool = False


class AccessRequest(Struct):
    """A principal's request for an operation. The authorizer fills in the fields after `query`.

    target:      the name or id in the request's path, as the client wrote it; "" if there is none.
    user:        the user name that grants refer to; "" without a policy, or if it is unknown.
    checked_rights:  None before the access check. Read it through `rights`.
    expires_s:   when the principal's credential expires, in seconds since the epoch.
    is_revoked:  the request was cancelled because the principal lost its rights.
    is_revocable:  false once the request itself brings a policy, which must not cancel it.
    find_owner:  finds the owners of the objects in a restricted user's response.
    annotations: None unless the audit log records the request.
    """

    operation: Operation
    principal: Principal
    target: str = ""
    path: str = ""
    query: bytes = b""
    user: str = ""
    checked_rights: Rights | Unrestricted | None = None
    target_object: OwnedObject | None = None
    expires_s: int | None = None
    is_revoked: bool = False
    annotations: AuditAnnotations | None = None
    find_owner: Callable[[AccessRequest], OwnedObject] | None = None
    is_revocable: bool = True

    @property
    def rights(self) -> Rights | Unrestricted:
        """The principal's rights. Errors: NotChecked."""
        if self.checked_rights is None:
            raise NotChecked
        return self.checked_rights

    def annotate(
        self, *, name: str = "", stack: str = "", user: str = "", error: str = "", **details: Detail
    ) -> None:
        """Add details to the audit record, if there is one. Empty values and False are omitted."""
        if (audit := self.annotations) is not None:
            audit.name, audit.stack = name or audit.name, stack or audit.stack
            audit.user, audit.error = user or audit.user, error or audit.error
            audit.details |= {
                key: value for key, value in details.items() if value or type(value) is int
            }

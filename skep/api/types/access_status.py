"""Responses about the access policy: changes, a user's identity, and decisions."""

from __future__ import annotations

from msgspec import Struct, field

from skep.api.types.access import AccessScope, Grant


class AccessChange(Struct, frozen=True, kw_only=True):
    """The result of a change of the policy.

    Changes: a line for each scope, role, grant or provider: `+` added, `-` removed, `~` changed.
    """

    Changes: list[str] = field(default_factory=list)
    Warnings: list[str] = field(default_factory=list)


class ScopeStatus(Struct, frozen=True, kw_only=True):
    """A scope, and the use that counts against its quota."""

    Name: str
    Scope: AccessScope
    Tasks: int
    NanoCPUs: int
    MemoryBytes: int


class WhoAmI(Struct, frozen=True, kw_only=True):
    """The sender of a request, as the access policy sees it.

    Method:          how the user was identified, such as `unix-user`, `login` or `token`.
    Expires:         when the credential expires, in seconds since the epoch; 0 if it does not.
    IsUnrestricted:  the user is an administrator, or the cluster has no policy.
    Rights:          the verbs on each kind, by scope; `*` is the whole cluster.
    """

    User: str
    Groups: list[str]
    Method: str
    Expires: int
    HasPolicy: bool
    IsUnrestricted: bool
    Grants: list[Grant]
    Rights: dict[str, dict[str, list[str]]]


class AccessDecision(Struct, frozen=True, kw_only=True):
    """Whether a user has a right. `Reason` names what is missing."""

    IsAllowed: bool
    Reason: str = ""

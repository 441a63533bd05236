"""A user's rights and entitlements in each scope, and the errors raised when they are missing."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Final

from msgspec import Struct

from skep.api.access.operation import Action, Resource
from skep.api.access.roles import ADMIN, ALL, Right
from skep.api.access.scopes import ScopeIndex
from skep.api.access.unrestricted import UNRESTRICTED, Unrestricted
from skep.api.errors import PermissionDenied
from skep.api.types.auth.access import AccessScope, Entitlement, Grant, get_scope_name


class Permissions(Struct, frozen=True):
    """The union of a user's grants in one scope."""

    rights: frozenset[Right] = frozenset()
    entitlements: frozenset[Entitlement] = frozenset()

    def __or__(self, other: Permissions) -> Permissions:
        return Permissions(self.rights | other.rights, self.entitlements | other.entitlements)

    def covers(self, other: Permissions) -> bool:
        """Return whether these permissions include all of `other`."""
        return self.rights >= other.rights and self.entitlements >= other.entitlements


NO_PERMISSIONS: Final = Permissions()


class Requirement(Struct, frozen=True):
    """The authorization that a user needs to set one field of a spec.

    entitlement: the required entitlement, or None if only administrators may set the field.
    socket: the grant of a limited socket (a task's API socket, restricted to one role). If set, the
            field requires the rights of that grant instead of an entitlement. An empty scope in
            the grant means the object's own scope.
    remedy: if no entitlement can allow the field, the change to the scope that would allow it.
    """

    field: str
    entitlement: Entitlement | None
    socket: Grant | None = None
    remedy: str = ""


class MissingRight(PermissionDenied):
    """No role of the user allows `verb` on `kind`. `where` names the object or the scope."""

    def __init__(self, user: str, verb: str, kind: str, where: str) -> None:
        super().__init__(f"{user} lacks the right '{verb} {kind}' {where}")


class AdminRequired(PermissionDenied):
    """The request requires the admin role for the whole cluster."""

    def __init__(self, user: str, purpose: str) -> None:
        super().__init__(f"{user} lacks the role admin in the whole cluster, which {purpose} needs")


class OutsideScope(PermissionDenied):
    """A field is allowed only if the scope is changed; no role or entitlement suffices."""

    def __init__(self, user: str, field: str, remedy: str) -> None:
        super().__init__(f"{user} may not use {field}: ask an administrator to {remedy}")


class MissingEntitlement(PermissionDenied):
    """A field needs an entitlement that the user lacks."""

    def __init__(self, user: str, entitlement: Entitlement, field: str, advice: str = "") -> None:
        reason = f"{user} lacks the entitlement '{entitlement}', which {field} needs"
        super().__init__(f"{reason}: {advice}" if advice else reason)


class Rights:
    """The permissions of one user under one policy.

    A `stack` argument names an object's owner, or is "" for an unowned object. Only a cluster-wide
    grant covers unowned objects and stacks that are in no scope.
    """

    __slots__ = (
        "_anywhere",
        "_roles",
        "_stacks",
        "by_scope",
        "cluster",
        "is_admin",
        "scopes",
        "user",
    )

    def __init__(
        self,
        user: str,
        scopes: ScopeIndex,
        cluster: Permissions,
        by_scope: Mapping[str, Permissions],
        *,
        roles: Mapping[str, frozenset[Right]],
        is_admin: bool = False,
    ) -> None:
        self._roles = roles
        self.user = user
        self.scopes = scopes
        self.cluster = cluster
        self.by_scope = {name: permissions | cluster for name, permissions in by_scope.items()}
        self.is_admin = is_admin
        self._anywhere = cluster.rights.union(*{p.rights for p in by_scope.values()})
        self._stacks: dict[Right, frozenset[str]] = {}

    def get_scope(self, stack: str) -> AccessScope | None:
        """Return the scope of a stack, whose limits apply to the stack's objects."""
        return self.scopes.by_stack.get(stack)

    def get_permissions(self, stack: str) -> Permissions:
        """Return the user's permissions on the objects of a stack."""
        scope = self.scopes.by_stack.get(stack)
        return self.cluster if scope is None else self.by_scope.get(scope.Name, self.cluster)

    def allows(self, verb: Action, kind: Resource, stack: str) -> bool:
        """Return whether the user has a right on the objects of a stack."""
        return (verb, kind) in self.get_permissions(stack).rights

    def allows_in_scope(self, verb: Action, kind: Resource, scope_id: str) -> bool:
        """Return whether the user has a right on the data of the scope with this identity."""
        scope = self.scopes.by_name.get(get_scope_name(scope_id))
        return self.allows(
            verb, kind, scope.first_stack if scope and scope.identity == scope_id else ""
        )

    def allows_anywhere(self, verb: Action, kind: Resource) -> bool:
        """Return whether the user has a right in at least one scope."""
        return (verb, kind) in self._anywhere

    def get_stacks(self, verb: Action, kind: Resource) -> frozenset[str] | Unrestricted:
        """Return the stacks in which the user has a right; UNRESTRICTED if it is cluster-wide.

        The result may hold patterns, so test a stack with `allows` or `covers_stack`.
        """
        right = (verb, kind)
        if right in self.cluster.rights:
            return UNRESTRICTED
        if right not in self._stacks:
            self._stacks[right] = frozenset(
                stack
                for name, permissions in self.by_scope.items()
                if right in permissions.rights
                for stack in self.scopes.by_name[name].stacks
            )
        return self._stacks[right]

    def list_granted_stacks(self, verb: Action, kind: Resource) -> frozenset[str]:
        """Return the stacks in which the user has a right; empty if the right is cluster-wide."""
        stacks = self.get_stacks(verb, kind)
        return frozenset() if stacks is UNRESTRICTED else stacks

    def is_entitled(self, entitlement: Entitlement, stack: str) -> bool:
        """Return whether the user has an entitlement in a stack."""
        return entitlement in self.get_permissions(stack).entitlements

    def covers(self, other: Rights) -> bool:
        """Return whether these rights include all of `other`, even if their policies differ."""
        stacks = (stack for name in other.by_scope for stack in other.scopes.by_name[name].stacks)
        return all(
            self.get_permissions(stack).covers(other.get_permissions(stack))
            for stack in ("", *stacks)
        )

    def require(self, verb: Action, kind: Resource, stack: str, name: str = "") -> None:
        """Check a right on a stack's objects. Errors: MissingRight.

        If `name` is given, the error names that existing object instead of revealing its owner.
        """
        if self.allows(verb, kind, stack):
            return
        where = f"in the stack {stack}" if stack else "in the whole cluster"
        raise MissingRight(self.user, verb, kind, f"on {name}" if name else where)

    def require_entitlements(self, stack: str, requirements: Iterable[Requirement]) -> None:
        """Check that the user meets every requirement in a stack. Errors: PermissionDenied."""
        for requirement in requirements:
            if requirement.socket is not None:
                self._require_grant(requirement.socket, stack, requirement.field)
            elif requirement.remedy:
                raise OutsideScope(self.user, requirement.field, requirement.remedy)
            elif requirement.entitlement is None:
                raise AdminRequired(self.user, requirement.field)
            elif not self.is_entitled(requirement.entitlement, stack):
                raise MissingEntitlement(self.user, requirement.entitlement, requirement.field)

    def _require_grant(self, grant: Grant, stack: str, field: str) -> None:
        """Check that the user has every right of a grant.

        An unknown role is treated as `admin`, and an unknown scope as the whole cluster, because
        either may be defined later.
        """
        if (grant.Role, grant.Scope) == (ADMIN, ALL) and not self.is_admin:
            raise AdminRequired(self.user, field)
        if grant.Scope:
            held = self.by_scope.get(grant.Scope, self.cluster)
            where = "the whole cluster" if grant.Scope == ALL else f"the scope {grant.Scope}"
        else:
            held = self.get_permissions(stack)
            where = f"the stack {stack}" if stack else "the whole cluster"
        if missing := self._roles.get(grant.Role, self._roles[ADMIN]) - held.rights:
            if grant.Role not in self._roles:
                raise PermissionDenied(f"{field} names the role {grant.Role}, which does not exist")
            verb, kind = min(missing)
            raise PermissionDenied(
                f"{self.user} lacks the role {grant.Role} in {where}, which {field} needs: a "
                "socket cannot have more rights than you have, and you lack the right "
                f"'{verb} {kind}' there. Choose a narrower role or scope, or ask for that role"
            )

"""Authorize a request, based on its operation table entry and its principal's permissions."""

from __future__ import annotations

from collections.abc import Callable

from msgspec.structs import replace

from skep.api.access.grants import NO_POLICY, GrantIndex
from skep.api.access.identity import AccessSource, UserIdentity, identify
from skep.api.access.operation import AccessLevel, Transfer
from skep.api.access.principal import Principal, PrincipalKind
from skep.api.access.request import AccessRequest, OwnedObject
from skep.api.access.rights import AdminRequired, MissingRight, Rights
from skep.api.access.unrestricted import UNRESTRICTED
from skep.api.errors import Unauthenticated

FindOwner = Callable[[AccessRequest], OwnedObject]
"""Looks up the object named in a request's path. Errors: same as the route, such as NotFound."""


class RoleAuthorizer:
    """Checks requests against the current policy of an `AccessSource`."""

    def __init__(self, source: AccessSource, find_owner: FindOwner) -> None:
        self._source = source
        self._find_owner = find_owner
        self._index = GrantIndex(NO_POLICY)

    @property
    def index(self) -> GrantIndex:
        """The index of the current policy's grants.

        Without a policy, limited sockets (restricted per-task API sockets) use the built-in roles.
        """
        policy = self._source.get_policy() or NO_POLICY
        if self._index.policy is not policy:
            self._index = GrantIndex(policy)
        return self._index

    def authorize(self, request: AccessRequest, now_s: float) -> None:
        """Authorize a request, and record its user, permissions (`Rights`) and target object.

        Errors:  Unauthenticated, Forbidden.
        """
        try:
            rights = self._authenticate(request, now_s)
        except Unauthenticated:
            if request.operation.level is not AccessLevel.PUBLIC:
                raise
            rights = self.index.merge_grants("", ())
        request.checked_rights = UNRESTRICTED if rights.is_admin else rights
        if not rights.is_admin:
            request.find_owner = self._find_owner
            self._check(request, rights)

    def is_authenticated(self, principal: Principal, now_s: float) -> bool:
        """Return whether a principal is a known user."""
        try:
            self._identify(principal, now_s)
        except Unauthenticated:
            return False
        return True

    def is_still_allowed(self, request: AccessRequest, now_s: float) -> bool:
        """Return whether the principal still has the permissions it had when the request began."""
        try:
            rights = self._authenticate(replace(request), now_s)
        except Unauthenticated:
            return False
        if rights.is_admin or request.rights is UNRESTRICTED:
            return rights.is_admin
        # Deny a pending write if the scopes have changed: it would be checked against old limits.
        scopes, initial_scopes = rights.scopes, request.rights.scopes
        is_stream = request.operation.transfer is not Transfer.BUFFERED
        if (
            not is_stream
            and scopes is not initial_scopes
            and scopes.by_name != initial_scopes.by_name
        ):
            return False
        if request.target_object is None:
            return rights.covers(request.rights)
        stack = request.target_object.stack
        return rights.get_permissions(stack).covers(request.rights.get_permissions(stack))

    def _identify(self, principal: Principal, now_s: float) -> UserIdentity:
        if principal.credential_id and self._source.get_policy() is None:
            raise Unauthenticated("this cluster has no access policy, so it accepts no logins")
        return identify(principal, self._source, now_s)

    def _authenticate(self, request: AccessRequest, now_s: float) -> Rights:
        principal, index = request.principal, self.index
        identity = self._identify(principal, now_s)
        request.user, request.expires_s = identity.user, identity.expires_s
        if principal.kind is PrincipalKind.SERVICE:
            return index.get_service_rights(identity.user, principal.role, principal.scope)
        if principal.credential_id:  # tokens carry no user name, but revisions record the author
            request.principal = replace(principal, name=identity.user)
        return index.get_rights(identity.user, identity.groups)

    def _check(self, request: AccessRequest, rights: Rights) -> None:
        operation = request.operation
        verb, kind = operation.action, operation.resource
        match operation.level:
            case AccessLevel.PUBLIC | AccessLevel.SELF:
                pass
            case AccessLevel.ADMIN if operation.name == "PluginInspect":
                # `docker inspect NAME` goes on to try secrets and configs only if the error
                # says "not supported".
                purpose = f"'{verb} {kind}' (not supported for other users)"
                raise AdminRequired(rights.user, purpose)
            case AccessLevel.ADMIN:
                raise AdminRequired(rights.user, f"'{verb} {kind}' ({operation.name})")
            case AccessLevel.CLUSTER:
                rights.require(verb, kind, "")
            case _ if not rights.allows_anywhere(verb, kind):
                raise MissingRight(rights.user, verb, kind, "in any scope")
            case AccessLevel.TARGET:
                request.target_object = self._find_owner(request)
                rights.require(verb, kind, request.target_object.stack, request.target)

"""Enforce the cluster's access policy in one process, on new requests and on open streams."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable
from typing import Final

from skep.api.access.authorize import FindOwner, RoleAuthorizer
from skep.api.access.identity import AccessSource
from skep.api.access.operation import AccessLevel
from skep.api.access.principal import Principal, PrincipalKind
from skep.api.access.request import AccessRequest
from skep.api.errors import PermissionDenied

_TRUSTED_WITHOUT_POLICY: Final = frozenset(
    {
        PrincipalKind.UNIX_USER,
        PrincipalKind.CERTIFICATE,
        PrincipalKind.ANONYMOUS,
        PrincipalKind.UNVERIFIED,
    }
)
"""Principal kinds that predate access policies, and are trusted if there is no policy. All other
kinds are always checked.
"""


class PolicyEnforcer:
    """The `Authorizer` of daemons and managers."""

    def __init__(
        self, source: AccessSource, find_owner: FindOwner, now_s: Callable[[], float] = time.time
    ) -> None:
        self.source = source
        self._now_s = now_s
        self.roles = RoleAuthorizer(source, find_owner)
        self._streams: dict[int, tuple[AccessRequest, asyncio.Task[object]]] = {}

    def is_exempt(self, principal: Principal) -> bool:
        """Return whether a principal is local root or Skep itself, which no policy restricts."""
        return principal.is_local_root or principal.kind is PrincipalKind.SYSTEM

    def is_enforced(self, principal: Principal) -> bool:
        """Return whether a policy is currently enforced for a principal."""
        if self.is_exempt(principal):
            return False
        return principal.kind not in _TRUSTED_WITHOUT_POLICY or self.source.get_policy() is not None

    def is_authenticated(self, principal: Principal) -> bool:
        """Return whether a principal is a known user."""
        return self.roles.is_authenticated(principal, self._now_s())

    def authorize(self, request: AccessRequest) -> None:
        """Check that a request is allowed. Errors: Forbidden, Unauthenticated, NotFound."""
        self.roles.authorize(request, self._now_s())

    def reauthorize(self, request: AccessRequest) -> None:
        """Check that a running request is still authorized. Errors: PermissionDenied."""
        if request.operation.level is not AccessLevel.PUBLIC and self._is_revoked(request):
            request.is_revoked = True
            raise PermissionDenied("the user's rights changed while the request was being sent")

    def track(self, request: AccessRequest) -> Callable[[], None]:
        """Cancel the current task if access is later revoked. Return a function to stop that."""
        task = asyncio.current_task()
        assert task is not None
        self._streams[id(request)] = (request, task)
        timer = None
        if request.expires_s is not None:
            delay_s = request.expires_s - self._now_s()
            timer = task.get_loop().call_later(delay_s, self._cancel_stream, request)

        def untrack() -> None:
            self._streams.pop(id(request), None)
            if timer is not None:
                timer.cancel()

        return untrack

    def end_revoked_streams(self) -> None:
        """Cancel streams whose access was revoked. Call this when the `AccessSource` changes."""
        for request, _ in list(self._streams.values()):
            if self._is_revoked(request):
                self._cancel_stream(request)

    def _is_revoked(self, request: AccessRequest) -> bool:
        is_enforced = request.is_revocable and self.is_enforced(request.principal)
        return is_enforced and not self.roles.is_still_allowed(request, self._now_s())

    def _cancel_stream(self, request: AccessRequest) -> None:
        if (stream := self._streams.pop(id(request), None)) is not None:
            request.is_revoked = True
            stream[1].cancel()

"""The step that every request passes in the process that serves it: authorize, run, record."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import AbstractAsyncContextManager, nullcontext
from dataclasses import dataclass
from types import TracebackType
from typing import Final, Protocol

import structlog

from api.access.operation import Transfer
from api.access.principal import Principal
from api.access.request import AccessRequest, AccessResult
from api.access.table import find_operation
from api.errors import NotFound, PermissionDenied, Unauthenticated

log = structlog.get_logger(__name__)

CheckedRequest = AbstractAsyncContextManager[AccessRequest | None]
"""Encloses the code that serves a request. Its value is None if the request is not checked."""
CallCheck = Callable[[str], CheckedRequest]
"""`AccessControl.check` for the gRPC calls of one connection; it takes the method's path."""


class Authorizer(Protocol):
    """Decides whether requests may run. `PolicyEnforcer` documents the methods."""

    def is_exempt(self, principal: Principal) -> bool:
        """Return whether no policy can ever restrict a principal."""
        ...

    def is_enforced(self, principal: Principal) -> bool:
        """Return whether the requests of a principal are checked now."""
        ...

    def is_authenticated(self, principal: Principal) -> bool:
        """Return whether a principal is a known user."""
        ...

    def authorize(self, request: AccessRequest) -> None:
        """Return if the request is allowed. Errors: Forbidden, Unauthenticated, NotFound."""
        ...

    def track(self, request: AccessRequest) -> Callable[[], None]:
        """Cancel the current task if the request loses its rights, until the result is called."""
        ...


class AccessRecorder(Protocol):
    """Records requests, as an audit log does."""

    def record(self, request: AccessRequest, result: AccessResult, error: Exception | None) -> None:
        """Record a request that has ended. This must not block."""
        ...


class PageNotFound(NotFound):
    """The API has no operation with this method and path."""

    def __init__(self) -> None:
        super().__init__("page not found")


@dataclass(frozen=True, slots=True)
class AccessControl:
    """A process's authorizer and recorder. The default allows everything and records nothing."""

    authorizer: Authorizer | None = None
    recorder: AccessRecorder | None = None

    def is_needed(self, principal: Principal) -> bool:
        """Return whether the requests of a principal must pass `check`."""
        authorizer = self.authorizer
        return self.recorder is not None or not (
            authorizer is None or authorizer.is_exempt(principal)
        )

    def check(self, principal: Principal, method: str, path: str) -> CheckedRequest:
        """Authorize a request before the block that serves it, and record it afterwards.

        Errors:  any error of the authorizer; PageNotFound if the table has no such operation, so
                 that a route without a row cannot bypass the policy.
        """
        if not self.is_needed(principal):
            return nullcontext()
        is_enforced = self.authorizer is not None and self.authorizer.is_enforced(principal)
        match = find_operation(method, path)
        if match is not None:
            return _RequestCheck(self, AccessRequest(match[0], principal, match[1]), is_enforced)
        if is_enforced:
            raise PageNotFound
        return nullcontext()


class _RequestCheck:
    """The context manager of one request; a class, since a generator costs twice as much."""

    __slots__ = ("_control", "_is_enforced", "_request", "_untrack")

    def __init__(self, control: AccessControl, request: AccessRequest, is_enforced: bool) -> None:
        self._control = control
        self._request = request
        self._is_enforced = is_enforced
        self._untrack: Callable[[], None] | None = None

    async def __aenter__(self) -> AccessRequest:
        authorizer, request = self._control.authorizer, self._request
        if authorizer is None:
            return request
        if self._is_enforced:
            try:
                authorizer.authorize(request)
            except Exception as error:
                self._record(error)
                raise
        # A stream that began without a policy must also end when one forbids it.
        if request.operation.transfer is not Transfer.BUFFERED:
            self._untrack = authorizer.track(request)
        return request

    async def __aexit__(
        self,
        _kind: type[BaseException] | None,
        error: BaseException | None,
        _traceback: TracebackType | None,
    ) -> None:
        if self._untrack is not None:
            self._untrack()
        self._record(error)

    def _record(self, error: BaseException | None) -> None:
        recorder, request = self._control.recorder, self._request
        if recorder is None:
            return
        try:
            failure = error if isinstance(error, Exception) else None
            recorder.record(request, _get_result(request, error), failure)
        except Exception:  # the request has already ended, so its result must stand
            log.exception("access.not_recorded", operation=request.operation.name)


def _get_result(request: AccessRequest, error: BaseException | None) -> AccessResult:
    if request.is_revoked:
        return AccessResult.REVOKED
    if error is None:
        return AccessResult.SUCCEEDED
    if isinstance(error, PermissionDenied | Unauthenticated):
        return AccessResult.REFUSED
    return AccessResult.FAILED if isinstance(error, Exception) else AccessResult.CANCELLED


ALLOW_ALL: Final = AccessControl()

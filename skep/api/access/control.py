"""Authorize, run and audit each request, in the process that serves it."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import AbstractAsyncContextManager, nullcontext
from dataclasses import dataclass
from types import TracebackType
from typing import Final, Protocol

import structlog

from skep.api.access.operation import Transfer
from skep.api.access.principal import Principal
from skep.api.access.request import AccessRequest, AccessResult
from skep.api.access.table import find_operation
from skep.api.access.unrestricted import UNRESTRICTED
from skep.api.errors import NotFound, PermissionDenied, Unauthenticated

log = structlog.get_logger(__name__)

CheckedRequest = AbstractAsyncContextManager[AccessRequest | None]
"""A context manager around a request handler. It yields None if the request is not checked."""
CallCheck = Callable[[str], CheckedRequest]
"""`AccessControl.check` for the gRPC calls of one connection; it takes the method's path."""


class Authorizer(Protocol):
    """Decides whether requests may run. `PolicyEnforcer` documents the methods."""

    def is_exempt(self, principal: Principal) -> bool:
        """Return whether no policy can ever restrict a principal."""
        ...

    def is_enforced(self, principal: Principal) -> bool:
        """Return whether a policy is currently enforced for a principal."""
        ...

    def is_authenticated(self, principal: Principal) -> bool:
        """Return whether a principal is a known user."""
        ...

    def authorize(self, request: AccessRequest) -> None:
        """Check that the request is allowed. Errors: Forbidden, Unauthenticated, NotFound."""
        ...

    def reauthorize(self, request: AccessRequest) -> None:
        """Check that a running request is still allowed. Errors: PermissionDenied."""
        ...

    def track(self, request: AccessRequest) -> Callable[[], None]:
        """Cancel the current task if its rights are revoked; return a function to stop tracking."""
        ...


class AccessRecorder(Protocol):
    """Records requests. `AuditRecorder` documents the methods."""

    def is_enabled(self, principal: Principal, path: str) -> bool:
        """Return whether a request may need an audit record."""
        ...

    def begin(self, request: AccessRequest) -> None:
        """Set up an allowed request's audit annotations, if it is audited. Errors: Unavailable."""
        ...

    async def record_stream_start(self, request: AccessRequest) -> None:
        """Record the start of a streaming request, before any data is transferred."""
        ...

    async def record(
        self, request: AccessRequest, result: AccessResult, error: Exception | None
    ) -> None:
        """Record the end of a request."""
        ...


class PageNotFound(NotFound):
    """The API has no operation with this method and path."""

    def __init__(self) -> None:
        super().__init__("page not found")


@dataclass(frozen=True, slots=True)
class AccessControl:
    """A process's authorizer and recorder. Without an authorizer, it allows everything."""

    authorizer: Authorizer | None
    recorder: AccessRecorder | None = None

    def is_needed(self, principal: Principal, path: str) -> bool:
        """Return whether a request needs authorization or auditing by `check`."""
        if self.authorizer is not None and not self.authorizer.is_exempt(principal):
            return True
        return self.recorder is not None and self.recorder.is_enabled(principal, path)

    def check(
        self, principal: Principal, method: str, path: str, query: bytes = b""
    ) -> CheckedRequest:
        """Return a context manager that authorizes a request on entry, and audits it on exit.

        Errors:  any error of the authorizer; PageNotFound if the table has no such operation, so
                 that an unlisted route cannot bypass the policy.
        """
        if not self.is_needed(principal, path):
            return nullcontext()
        is_enforced = self.authorizer is not None and self.authorizer.is_enforced(principal)
        match = find_operation(method, path)
        if match is not None:
            request = AccessRequest(match[0], principal, match[1], path, query)
            return _RequestCheck(self.authorizer, self._get_recorder(request), request, is_enforced)
        if is_enforced:
            raise PageNotFound
        return nullcontext()

    async def record_refusal(
        self, principal: Principal, method: str, path: str, error: Exception
    ) -> None:
        """Record a request that was refused before it reached `check`."""
        if (match := find_operation(method, path)) is not None:
            request = AccessRequest(match[0], principal, match[1], path)
            if (recorder := self._get_recorder(request)) is not None:
                await _record(recorder, request, AccessResult.REFUSED, error)

    def _get_recorder(self, request: AccessRequest) -> AccessRecorder | None:
        recorder = self.recorder
        is_enabled = recorder is not None and recorder.is_enabled(request.principal, request.path)
        return recorder if is_enabled else None


class _RequestCheck:
    """The context manager for one request. A generator-based version would be twice as slow."""

    __slots__ = ("_authorizer", "_is_enforced", "_recorder", "_request", "_untrack")

    def __init__(
        self,
        authorizer: Authorizer | None,
        recorder: AccessRecorder | None,
        request: AccessRequest,
        is_enforced: bool,
    ) -> None:
        self._authorizer = authorizer
        self._recorder = recorder
        self._request = request
        self._is_enforced = is_enforced
        self._untrack: Callable[[], None] | None = None

    async def __aenter__(self) -> AccessRequest:
        authorizer, request = self._authorizer, self._request
        if authorizer is not None and self._is_enforced:
            try:
                authorizer.authorize(request)
            except Exception as error:
                await self.__aexit__(None, error, None)
                raise
        else:
            request.checked_rights = UNRESTRICTED
        if self._recorder is not None:
            self._recorder.begin(request)
        # Track streams even without a policy, so that a later policy can terminate them.
        if authorizer is not None and request.operation.transfer is not Transfer.BUFFERED:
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
        if self._recorder is not None:
            await _record(self._recorder, self._request, _get_result(self._request, error), error)


async def _record(
    recorder: AccessRecorder,
    request: AccessRequest,
    result: AccessResult,
    error: BaseException | None,
) -> None:
    try:
        await recorder.record(request, result, error if isinstance(error, Exception) else None)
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


ALLOW_ALL: Final = AccessControl(authorizer=None)

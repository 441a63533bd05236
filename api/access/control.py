"""The step that every request passes in the process that serves it: authorize, run, record."""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable
from contextlib import AbstractAsyncContextManager, asynccontextmanager, nullcontext
from dataclasses import dataclass
from enum import StrEnum
from typing import Final, Protocol

import structlog
from msgspec import Struct

from api.access.operation import Operation
from api.access.principal import Principal
from api.access.table import find_operation
from api.errors import Forbidden, NotFound, Unauthenticated

log = structlog.get_logger(__name__)

CallCheck = Callable[[str], AbstractAsyncContextManager[None]]
"""`AccessControl.check` for the gRPC calls of one connection; it takes the method's path."""


class AccessRequest(Struct, frozen=True):
    """A principal's request for an operation.

    target: the name or id in the request's path, as the client wrote it; "" if there is none.
    """

    operation: Operation
    principal: Principal
    target: str = ""


class AccessResult(StrEnum):
    """How a request ended."""

    SUCCEEDED = "succeeded"
    REFUSED = "refused"  # by the policy
    FAILED = "failed"
    CANCELLED = "cancelled"  # the client disconnected, or the server stopped


class AccessPolicy(Protocol):
    """Decides whether a request may run."""

    async def authorize(self, request: AccessRequest) -> None:
        """Return if the request is allowed. Errors: Forbidden, Unauthenticated."""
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
    """A process's policy and recorder. The default allows everything and records nothing."""

    policy: AccessPolicy | None = None
    recorder: AccessRecorder | None = None

    @property
    def is_enabled(self) -> bool:
        """Whether there is a policy or a recorder."""
        return self.policy is not None or self.recorder is not None

    def check(
        self, principal: Principal, method: str, path: str
    ) -> AbstractAsyncContextManager[None]:
        """Authorize a request before the block that serves it, and record it afterwards.

        Errors:  any error of the policy; PageNotFound if the table has no such operation, so that a
                 route without a row cannot bypass the policy.
        """
        if not self.is_enabled:
            return nullcontext()
        match = find_operation(method, path)
        if match is None:
            raise PageNotFound
        operation, target = match
        return self._authorize_and_record(AccessRequest(operation, principal, target))

    @asynccontextmanager
    async def _authorize_and_record(self, request: AccessRequest) -> AsyncIterator[None]:
        is_authorized = False
        try:
            if self.policy is not None:
                await self.policy.authorize(request)
            is_authorized = True
            yield
        except Exception as error:
            is_refused = not is_authorized and isinstance(error, Forbidden | Unauthenticated)
            self._record(
                request, AccessResult.REFUSED if is_refused else AccessResult.FAILED, error
            )
            raise
        except BaseException:
            self._record(request, AccessResult.CANCELLED)
            raise
        self._record(request, AccessResult.SUCCEEDED)

    def _record(
        self, request: AccessRequest, result: AccessResult, error: Exception | None = None
    ) -> None:
        if self.recorder is None:
            return
        try:
            self.recorder.record(request, result, error)
        except Exception:  # the request has already ended, so its result must stand
            log.exception("access.not_recorded", operation=request.operation.name)


ALLOW_ALL: Final = AccessControl()

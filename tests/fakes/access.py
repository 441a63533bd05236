"""Principals for tests, and a policy and recorder that the test controls."""

from __future__ import annotations

import asyncio
import os
import pwd
import socket
from collections.abc import Callable

from skep.api.access.control import AccessControl
from skep.api.access.grants import GrantIndex
from skep.api.access.principal import Principal, PrincipalKind
from skep.api.access.request import AccessRequest, AccessResult
from skep.api.access.rights import Rights
from skep.api.access.unrestricted import UNRESTRICTED
from skep.api.errors import PermissionDenied
from skep.api.types.auth.access import AccessPolicy
from skep.process.notifier import Notifier


def user(name: str) -> Principal:
    """Return a Unix user whose name in histories is `name`."""
    return Principal(PrincipalKind.UNIX_USER, name, uid=1000)


class FakeAuditLog:
    """A policy that refuses the operations in `refused`, and a recorder that keeps everything."""

    def __init__(self) -> None:
        self.refused: set[str] = set()
        self.authorized: list[AccessRequest] = []
        self.records: list[tuple[AccessRequest, AccessResult]] = []
        self.access = AccessControl(self, self)
        self._recorded = Notifier()

    def is_exempt(self, principal: Principal) -> bool:
        return False

    def is_enforced(self, principal: Principal) -> bool:
        return True

    def is_authenticated(self, principal: Principal) -> bool:
        return True

    def reauthorize(self, request: AccessRequest) -> None:
        pass

    def track(self, request: AccessRequest) -> Callable[[], None]:
        return lambda: None

    def authorize(self, request: AccessRequest) -> None:
        self.authorized.append(request)
        if request.operation.name in self.refused:
            raise PermissionDenied(f"{request.principal.name} may not {request.operation.name}")
        request.checked_rights = UNRESTRICTED

    def is_enabled(self, principal: Principal, path: str) -> bool:
        return True

    def begin(self, request: AccessRequest) -> None:
        pass

    async def record_stream_start(self, request: AccessRequest) -> None:
        pass

    async def record(
        self, request: AccessRequest, result: AccessResult, error: Exception | None
    ) -> None:
        self.records.append((request, result))
        self._recorded.notify()

    async def take(self, count: int = 1) -> list[tuple[str, Principal, str, str]]:
        """Wait for `count` records, then remove and return all of them."""
        async with asyncio.timeout(20):
            while len(self.records) < count:
                await self._recorded.wait()
        records, self.records = self.records, []
        return [(r.operation.name, r.principal, r.target, result) for r, result in records]


def build_rights(policy: AccessPolicy, name: str, *groups: str) -> Rights:
    """Return the rights of the user `name` under a policy."""
    return GrantIndex(policy).get_rights(name, groups)


def local_user() -> Principal:
    """Return this process's principal at a Unix socket."""
    name = f"{pwd.getpwuid(os.geteuid()).pw_name}@{socket.gethostname()}"
    return Principal(PrincipalKind.UNIX_USER, name, os.geteuid())

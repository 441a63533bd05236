"""Enable the audit log while the cluster has an access policy. The log is opened on first use."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

from skep.api.access.authorize import FindOwner
from skep.api.access.identity import AccessSource
from skep.api.access.principal import Principal, PrincipalKind
from skep.api.access.request import AccessRequest, AccessResult, ObjectState, OwnedObject
from skep.api.audit.files import list_series
from skep.api.audit.log import AuditLog
from skep.api.audit.search import parse_query, search_files
from skep.api.http.query import Arguments
from skep.api.types.access import AccessScope
from skep.api.types.audit import MAX_RECORDS, AuditPage

DIRECTORY_NAME: Final = "audit"
DAEMON: Final = "daemon"
MANAGER: Final = "manager"

SEARCH_PARAMETERS: Final[dict[str, tuple[Any, str]]] = {
    **dict.fromkeys(
        ("user", "stack", "object", "verb", "kind", "operation", "result"),
        (str, "Only records with this value. Repeatable."),
    ),
    "since": (str, "Only records from this Unix time on."),
    "until": (str, "Only records before this Unix time."),
    "limit": (int, f"The number of records: 100 by default, at most {MAX_RECORDS}."),
}
"""The parameters of a search, for the OpenAPI document."""

DescribeObject = Callable[[str, OwnedObject, AccessScope | None], ObjectState | None]

_POLICY_PATH: Final = "/cluster/access"


@dataclass(frozen=True, slots=True, kw_only=True)
class AuditEnv:
    """The dependencies of a process's audit log.

    process:         DAEMON or MANAGER. Both share a node's directory.
    describe_object: returns an object's state, in processes that have no store to report changes.
    retried_errors:  the request had no effect, and will be retried; only the retry is recorded.
    unknown_errors:  the request may or may not have had an effect.
    """

    directory: Path
    process: str
    source: AccessSource
    find_owner: FindOwner
    describe_object: DescribeObject = lambda _kind, _owned, _scope: None
    retried_errors: tuple[type[Exception], ...] = ()
    unknown_errors: tuple[type[Exception], ...] = ()


class AuditRecorder:
    """The `AccessRecorder` of daemons and managers."""

    def __init__(self, env: AuditEnv) -> None:
        self._env = env
        self._log: AuditLog | None = None

    def is_enabled(self, principal: Principal, path: str) -> bool:
        """Return whether auditing is enabled: a policy exists, or this request may create one."""
        has_policy = path == _POLICY_PATH or self._env.source.get_policy() is not None
        return has_policy and principal.kind is not PrincipalKind.SYSTEM

    def begin(self, request: AccessRequest) -> None:
        """Prepare the record of an allowed request, if it needs one. Errors: AuditLogFull."""
        self._open().begin(request)

    async def record_stream_start(self, request: AccessRequest) -> None:
        """Record the start of a streaming request, before any data is transferred."""
        await self._open().record_stream_start(request)

    async def record(
        self, request: AccessRequest, result: AccessResult, error: Exception | None
    ) -> None:
        """Record the end of a request."""
        await self._open().record(request, result, error)

    async def search(self, arguments: Arguments, *other_processes: str) -> AuditPage:
        """Search the logs of this process and of other local processes. Errors: InvalidArgument."""
        processes = (self._env.process, *other_processes)
        series = [files for name in processes for files in list_series(self._env.directory, name)]
        page = await search_files(series, parse_query(arguments))
        page.Warnings.extend(self.list_problems())
        return page

    def list_problems(self) -> list[str]:
        """Return the errors that currently prevent this process from writing records."""
        return [] if self._log is None else self._log.list_problems()

    async def close(self) -> None:
        """Write the remaining records."""
        if self._log is not None:
            await self._log.close()

    def _open(self) -> AuditLog:
        if self._log is None:
            self._log = AuditLog(self._env)
        return self._log

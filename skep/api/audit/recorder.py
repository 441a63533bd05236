"""The audit log of one process: record requests while the cluster has an access policy."""

from __future__ import annotations

import secrets
import socket
import time
from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

import structlog
from msgspec.structs import replace

from skep.api.access.authorize import FindOwner
from skep.api.access.identity import AccessSource, identify
from skep.api.access.operation import Operation
from skep.api.access.principal import SYSTEM, Principal, PrincipalKind
from skep.api.access.request import (
    AccessRequest,
    AccessResult,
    AuditAnnotations,
    Exchange,
    ObjectState,
    OwnedObject,
)
from skep.api.access.table import find_operation
from skep.api.access.unrestricted import UNRESTRICTED
from skep.api.audit.core.change import compare_states
from skep.api.audit.core.details import (
    find_container_reference,
    find_queried_path,
    find_requested_name,
)
from skep.api.audit.core.record import (
    Outcome,
    build_loss_record,
    build_record,
    build_removal_record,
    changes_settings,
    classify_outcome,
    find_created_reference,
    get_start_result,
    is_end_recorded,
    is_recorded,
    is_refusal,
    split_by_object,
)
from skep.api.audit.files import list_series
from skep.api.audit.search import parse_query, search_files
from skep.api.audit.writer import RecordWriter
from skep.api.errors import SkepError, Unauthenticated, Unavailable
from skep.api.http.query import Arguments
from skep.api.ids import new_object_id
from skep.api.types.auth.access import AccessPolicy, AccessScope
from skep.api.types.auth.audit import MAX_RECORDS, AuditPage, AuditRecord

log = structlog.get_logger(__name__)


DAEMON: Final = "daemon"
MANAGER: Final = "manager"

SEARCH_PARAMETERS: Final[dict[str, tuple[Any, str]]] = {
    **dict.fromkeys(
        ("user", "stack", "object", "verb", "kind", "operation", "result"),
        (str, "Only records with this value. Repeatable."),
    ),
    "scope-id": (str, "`STACK=ID`: of this stack, only records with this `ScopeID`. Repeatable."),
    "since": (str, "Only records from this Unix time on."),
    "until": (str, "Only records before this Unix time."),
    "limit": (int, f"The number of records: 100 by default, at most {MAX_RECORDS}."),
}
"""The parameters of a search, for the OpenAPI document."""

DescribeObject = Callable[[str, OwnedObject, AccessScope | None], ObjectState | None]
RecordRemoval = Callable[[str, str, Mapping[str, str]], Awaitable[None]]

_POLICY_PATH: Final = "/cluster/access"


@dataclass(frozen=True, slots=True, kw_only=True)
class AuditEnv:
    """The dependencies of a process's audit log.

    process:         DAEMON or MANAGER. Both processes on a node write to the same directory.
    describe_object: returns a snapshot of an object. It is needed only in processes without a
                     store, since the store reports changes itself.
    retried_errors:  errors that mean the request had no effect and will be retried. Only the retry
                     is recorded.
    unknown_errors:  errors after which it is unknown whether the request took effect.
    """

    directory: Path
    process: str
    source: AccessSource
    find_owner: FindOwner
    describe_object: DescribeObject = lambda _kind, _owned, _scope: None
    retried_errors: tuple[type[Exception], ...] = ()
    unknown_errors: tuple[type[Exception], ...] = ()


class AuditLogFull(Unavailable):
    """A request is rejected because it cannot be recorded."""

    def __init__(self, node: str) -> None:
        super().__init__(
            f"the audit log of {node} cannot be written, so only its local root may make changes "
            "there; `skep audit` shows the reason"
        )


class AuditRecorder:
    """The `AccessRecorder` of daemons and managers. It queues records on a `RecordWriter`."""

    def __init__(self, env: AuditEnv) -> None:
        self._env = env
        self._node = socket.gethostname()
        self._requests, self._refusals = (
            RecordWriter(series, self._build_loss_record)
            for series in list_series(env.directory, env.process)
        )

    def is_enabled(self, principal: Principal, path: str) -> bool:
        """Return whether auditing is enabled: a policy exists, or this request may create one."""
        has_policy = path == _POLICY_PATH or self._env.source.get_policy() is not None
        return has_policy and principal.kind is not PrincipalKind.SYSTEM

    def begin(self, request: AccessRequest) -> None:
        """Start auditing an allowed request, if it must be recorded. Errors: AuditLogFull."""
        if not is_recorded(request):
            return
        if self._requests.is_full and not request.principal.is_local_root:
            raise AuditLogFull(self._node)
        # Look up the object now, since the request may remove or rename it.
        audit = request.annotations = self._create_annotations(request)
        audit.old_state = self._snapshot_object(request.operation, audit.target_object)

    async def record_stream_start(self, request: AccessRequest) -> None:
        """Record the start of a streaming request, before any data is transferred."""
        audit, result = request.annotations, get_start_result(request.operation)
        if audit is not None and result is not None and not audit.is_delegated:
            audit.stream_start_result = result
            await self._write(request, audit, Outcome(result, audit.exchange.status))

    async def record(
        self, request: AccessRequest, result: AccessResult, error: Exception | None
    ) -> None:
        """Record the end of a request."""
        audit = request.annotations
        if audit is None and result is not AccessResult.REFUSED:
            return
        if isinstance(error, self._env.retried_errors):
            return
        audit = audit or self._create_annotations(request)
        if isinstance(error, self._env.unknown_errors):
            result = AccessResult.UNKNOWN
        outcome = classify_outcome(request.operation, audit.exchange, result, error)
        if audit.error and outcome.result is AccessResult.SUCCEEDED:
            outcome = Outcome(AccessResult.FAILED, outcome.status, audit.error)
        if not audit.is_delegated and is_end_recorded(audit.stream_start_result, outcome.result):
            audit.target_object = audit.target_object or self._find_created_object(request, audit)
            if outcome.result is AccessResult.REFUSED:
                audit.target_object = audit.target_object or self._find_queried_object(
                    request, audit
                )
            elif outcome.result is AccessResult.SUCCEEDED:
                self._add_change(request.operation, audit)
            self._add_container_name(request.operation, audit)
            await self._write(request, audit, outcome)

    async def record_removal(self, operation: str, stack: str, details: Mapping[str, str]) -> None:
        """Record a step that the managers have taken by themselves to remove a stack."""
        if self._env.source.get_policy() is not None:
            record = build_removal_record(
                new_object_id(), operation, stack, details, time.time_ns()
            )
            scope_id = scope.identity if (scope := self._find_scope(stack)) else ""
            self._requests.add(replace(record, Node=self._node, ScopeID=scope_id))
            await self._requests.flush()

    async def search(self, arguments: Arguments, *other_processes: str) -> AuditPage:
        """Search the logs of this process and of other local processes. Errors: InvalidArgument."""
        processes = (self._env.process, *other_processes)
        series = [files for name in processes for files in list_series(self._env.directory, name)]
        page = await search_files(series, parse_query(arguments))
        page.Warnings.extend(self.list_problems())
        return page

    def list_problems(self) -> list[str]:
        """Return the errors that currently prevent records from being written."""
        return [writer.problem for writer in (self._requests, self._refusals) if writer.problem]

    async def close(self) -> None:
        """Write the remaining records."""
        await self._requests.close()
        await self._refusals.close()

    async def _write(
        self, request: AccessRequest, audit: AuditAnnotations, outcome: Outcome
    ) -> None:
        writer = self._refusals if is_refusal(request.operation, outcome.result) else self._requests
        for part in split_by_object(audit):
            record = build_record(request, part, outcome, self._node, time.time_ns())
            scope = self._find_scope(record.Stack)
            writer.add(record if scope is None else replace(record, ScopeID=scope.identity))
        await writer.flush()

    def _find_scope(self, stack: str) -> AccessScope | None:
        scopes = (self._env.source.get_policy() or AccessPolicy()).Scopes if stack else []
        return next((scope for scope in scopes if scope.owns(stack)), None)

    def _create_annotations(self, request: AccessRequest) -> AuditAnnotations:
        exchange = Exchange(path=request.path, query=request.query)
        audit = AuditAnnotations(
            request_id=_create_id(), target_object=request.target_object, exchange=exchange
        )
        if audit.target_object is None and request.target:
            audit.target_object = self._find_object(request.operation, request.target)
        if not request.user:  # the policy does not apply to local root
            with suppress(Unauthenticated):
                audit.user = identify(request.principal, self._env.source, time.time()).user
        return audit

    def _find_created_object(
        self, request: AccessRequest, audit: AuditAnnotations
    ) -> OwnedObject | None:
        """Look up a newly created object by resolving the DELETE path that would refer to it."""
        collection, _, action = request.operation.path.rpartition("/")
        reference = find_created_reference(audit.exchange) if action == "create" else ""
        match = find_operation("DELETE", f"{collection}/{reference}") if reference else None
        return None if match is None else self._find_object(*match)

    def _find_queried_object(
        self, request: AccessRequest, audit: AuditAnnotations
    ) -> OwnedObject | None:
        """Look up the object that a request names in its query string rather than its path."""
        path = find_queried_path(request.operation, audit.exchange)
        match = find_operation("GET", path) if path else None
        if match is None:
            return None
        audit.name = audit.name or find_requested_name(request.operation, audit.exchange)
        target_object = self._find_object(*match) or OwnedObject("")
        return (
            OwnedObject(target_object.stack)
            if audit.name
            else replace(target_object, name=target_object.name or match[1])
        )

    def _add_container_name(self, operation: Operation, audit: AuditAnnotations) -> None:
        """Add the name of a container that the details identify only by id."""
        ref = find_container_reference(operation, audit.exchange)
        match = find_operation("DELETE", f"/containers/{ref}") if ref else None
        target_object = None if match is None else self._find_object(*match)
        if target_object is None or target_object.name in {"", ref}:
            return
        # The admins of one stack must not learn the container names of another stack.
        if audit.target_object is None or audit.target_object.stack in {"", target_object.stack}:
            audit.details["container_name"] = target_object.name

    def _snapshot_object(
        self, operation: Operation, target_object: OwnedObject | None
    ) -> ObjectState | None:
        if target_object is None or not changes_settings(operation):
            return None
        scope = self._find_scope(target_object.stack)
        try:
            return self._env.describe_object(operation.resource, target_object, scope)
        except Exception:  # the request must still run and be recorded
            log.exception("audit.change_not_described", operation=operation.name)
            return None

    def _add_change(self, operation: Operation, audit: AuditAnnotations) -> None:
        new_state = self._snapshot_object(operation, audit.target_object)
        if new_state is not None and (change := compare_states(audit.old_state, new_state)):
            audit.changes.append(change)

    def _find_object(self, operation: Operation, target: str) -> OwnedObject | None:
        try:
            return self._env.find_owner(
                AccessRequest(operation, SYSTEM, target, checked_rights=UNRESTRICTED)
            )
        except SkepError:
            return None

    def _build_loss_record(self, count: int) -> AuditRecord:
        return build_loss_record(_create_id(), count, self._node, time.time_ns())


def _create_id() -> str:
    return secrets.token_hex(8)

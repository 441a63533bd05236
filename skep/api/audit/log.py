"""The audit log of one process: it describes requests, and passes their records to the writers."""

from __future__ import annotations

import secrets
import socket
import time
from contextlib import suppress
from typing import TYPE_CHECKING

import structlog
from msgspec.structs import replace

from skep.api.access.identity import identify
from skep.api.access.operation import Operation
from skep.api.access.principal import SYSTEM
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
    changes_settings,
    classify_outcome,
    find_created_reference,
    get_start_result,
    is_end_recorded,
    is_recorded,
    is_refusal,
)
from skep.api.audit.files import list_series
from skep.api.audit.writer import RecordWriter
from skep.api.errors import SkepError, Unauthenticated, Unavailable
from skep.api.types.access import AccessPolicy
from skep.api.types.audit import AuditRecord

if TYPE_CHECKING:
    from skep.api.audit.recorder import AuditEnv

log = structlog.get_logger(__name__)


class AuditLogFull(Unavailable):
    """A request is rejected because it cannot be recorded."""

    def __init__(self, node: str) -> None:
        super().__init__(
            f"the audit log of {node} cannot be written, so only its local root may make changes "
            "there; `skep audit` shows the reason"
        )


class AuditLog:
    """Implements the `AccessRecorder` methods that `AuditRecorder` delegates."""

    def __init__(self, env: AuditEnv) -> None:
        self._env = env
        self._node = socket.gethostname()
        self._requests, self._refusals = (
            RecordWriter(series, self._describe_loss)
            for series in list_series(env.directory, env.process)
        )

    def begin(self, request: AccessRequest) -> None:
        """Prepare the record of an allowed request, if it needs one. Errors: AuditLogFull."""
        if not is_recorded(request):
            return
        if self._requests.is_full and not request.principal.is_local_root:
            raise AuditLogFull(self._node)
        # Look up the object now, since the request may remove or rename it.
        known = request.annotations = self._create_annotations(request)
        known.old_state = self._describe(request.operation, known.owned)

    async def record_stream_start(self, request: AccessRequest) -> None:
        """Record the start of a streaming request, before any data is transferred."""
        known, result = request.annotations, get_start_result(request.operation)
        if known is not None and result is not None and not known.is_delegated:
            known.opening = result
            await self._write(request, known, Outcome(result, known.exchange.status))

    async def record(
        self, request: AccessRequest, result: AccessResult, error: Exception | None
    ) -> None:
        """Record the end of a request."""
        known = request.annotations
        if known is None and result is not AccessResult.REFUSED:
            return
        if isinstance(error, self._env.retried_errors):
            return
        known = known or self._create_annotations(request)
        if isinstance(error, self._env.unknown_errors):
            result = AccessResult.UNKNOWN
        outcome = classify_outcome(request.operation, known.exchange, result, error)
        if known.error and outcome.result is AccessResult.SUCCEEDED:
            outcome = Outcome(AccessResult.FAILED, outcome.status, known.error)
        if not known.is_delegated and is_end_recorded(known.opening, outcome.result):
            known.owned = known.owned or self._find_created(request, known)
            if outcome.result is AccessResult.REFUSED:
                known.owned = known.owned or self._find_queried(request, known)
            elif outcome.result is AccessResult.SUCCEEDED:
                self._add_change(request.operation, known)
            self._add_container_name(request.operation, known)
            await self._write(request, known, outcome)

    def list_problems(self) -> list[str]:
        """Return the errors that currently prevent records from being written."""
        return [writer.problem for writer in (self._requests, self._refusals) if writer.problem]

    async def close(self) -> None:
        """Write the remaining records."""
        await self._requests.close()
        await self._refusals.close()

    async def _write(
        self, request: AccessRequest, known: AuditAnnotations, outcome: Outcome
    ) -> None:
        record = build_record(request, known, outcome, self._node, time.time_ns())
        writer = self._refusals if is_refusal(request.operation, outcome.result) else self._requests
        writer.add(record)
        await writer.flush()

    def _create_annotations(self, request: AccessRequest) -> AuditAnnotations:
        exchange = Exchange(path=request.path, query=request.query)
        known = AuditAnnotations(request_id=_create_id(), owned=request.owned, exchange=exchange)
        if known.owned is None and request.target:
            known.owned = self._find_object(request.operation, request.target)
        if not request.user:  # the policy does not apply to local root
            with suppress(Unauthenticated):
                known.user = identify(request.principal, self._env.source, time.time()).user
        return known

    def _find_created(self, request: AccessRequest, known: AuditAnnotations) -> OwnedObject | None:
        """Look up a newly created object through the route of its DELETE operation."""
        collection, _, action = request.operation.path.rpartition("/")
        reference = find_created_reference(known.exchange) if action == "create" else ""
        match = find_operation("DELETE", f"{collection}/{reference}") if reference else None
        return None if match is None else self._find_object(*match)

    def _find_queried(self, request: AccessRequest, known: AuditAnnotations) -> OwnedObject | None:
        """Look up the object that a request names in its query string rather than its path."""
        path = find_queried_path(request.operation, known.exchange)
        match = find_operation("GET", path) if path else None
        if match is None:
            return None
        known.name = known.name or find_requested_name(request.operation, known.exchange)
        owned = self._find_object(*match) or OwnedObject("")
        return (
            OwnedObject(owned.stack) if known.name else replace(owned, name=owned.name or match[1])
        )

    def _add_container_name(self, operation: Operation, known: AuditAnnotations) -> None:
        """Add the name of a container that the details identify only by id."""
        ref = find_container_reference(operation, known.exchange)
        match = find_operation("DELETE", f"/containers/{ref}") if ref else None
        owned = None if match is None else self._find_object(*match)
        if owned is None or owned.name in {"", ref}:
            return
        # The admins of one stack must not learn the container names of another stack.
        if known.owned is None or known.owned.stack in {"", owned.stack}:
            known.details["container_name"] = owned.name

    def _describe(self, operation: Operation, owned: OwnedObject | None) -> ObjectState | None:
        if owned is None or not changes_settings(operation):
            return None
        scopes = (self._env.source.get_policy() or AccessPolicy()).Scopes
        scope = next((scope for scope in scopes if owned.stack in scope.stacks), None)
        try:
            return self._env.describe_object(operation.resource, owned, scope)
        except Exception:  # the request must still run and be recorded
            log.exception("audit.change_not_described", operation=operation.name)
            return None

    def _add_change(self, operation: Operation, known: AuditAnnotations) -> None:
        new_state = self._describe(operation, known.owned)
        if new_state is not None and (change := compare_states(known.old_state, new_state)):
            known.changes.append(change)

    def _find_object(self, operation: Operation, target: str) -> OwnedObject | None:
        try:
            return self._env.find_owner(
                AccessRequest(operation, SYSTEM, target, granted=UNRESTRICTED)
            )
        except SkepError:
            return None

    def _describe_loss(self, count: int) -> AuditRecord:
        return build_loss_record(_create_id(), count, self._node, time.time_ns())


def _create_id() -> str:
    return secrets.token_hex(8)

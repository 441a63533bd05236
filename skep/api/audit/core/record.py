"""Decide which requests to audit, and build their size-limited audit records."""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import suppress
from http import HTTPStatus
from itertools import islice
from typing import Final
from urllib.parse import parse_qs

import msgspec
from msgspec import Struct
from msgspec.structs import replace

from skep.api.access.credentials import hide_tokens
from skep.api.access.operation import AccessLevel, Operation, Server, Transfer
from skep.api.access.ownership import choose_owner
from skep.api.access.principal import Principal, PrincipalKind
from skep.api.access.request import (
    AccessRequest,
    AccessResult,
    AuditAnnotations,
    Detail,
    Exchange,
    ObjectChange,
    OwnedObject,
)
from skep.api.access.unrestricted import UNRESTRICTED
from skep.api.audit.core.change import CHANGE_KEYS, summarize_changes
from skep.api.audit.core.details import extract_details, find_labelled_stack, find_requested_name
from skep.api.errors import PermissionDenied, SkepError
from skep.api.ids import short_id
from skep.api.types.auth.audit import AuditRecord
from skep.process.times import SECOND_NS, to_api_time

_PLAIN_READS: Final = frozenset({"list", "inspect", "watch", "use"})
_GRPC_SERVERS: Final = Server.BUILDKIT | Server.BUILD_CLIENT
_RECORDED_GRPC_CALLS: Final = frozenset(
    {"ControlSolve", "ControlPrune", "ControlUpdateBuildHistory"}
)
"""The gRPC calls that represent a build, a prune, and an update to the build history."""
_AUXILIARY_OPERATIONS: Final = frozenset(
    {
        *("ContainerExec", "ExecResize", "ContainerResize", "ContainerArchiveInfo", "Session"),
        "OneOffRenew",
    }
)
"""Operations that are not recorded, since they only prepare or accompany a recorded request."""

MAX_NAME_LENGTH: Final = 256
MAX_TEXT_LENGTH: Final = 1024
MAX_CHANGE_LENGTH: Final = 8192
_MAX_DETAILS: Final = 16
_ELLIPSIS: Final = "..."
_SINGLETON_KINDS: Final = frozenset({"cluster", "policy"})
_OWNED_KINDS: Final = frozenset({"service", "container", "network", "volume", "secret", "config"})

_PROGRESS_ERROR: Final = b'{"errorDetail":'
_REFUSAL_PREFIX: Final = "permission denied: "


def get_verb(request: AccessRequest) -> str:
    """Return the verb to record for a request.

    The operation table lists only the minimum required right, so some operations override it.
    """
    match request.operation.name:
        case "ServiceUpdate":
            return "update"
        case "SwarmInspect" if request.checked_rights is UNRESTRICTED:
            return "reveal"  # an administrator gets the join tokens
        case "ClusterOverview" if "output" in parse_qs(request.query.decode("latin-1")):
            return "logs"
        case _:
            return request.operation.action


def is_recorded(request: AccessRequest) -> bool:
    """Return whether an allowed request is recorded. Refused requests are always recorded."""
    operation = request.operation
    name = operation.name
    if (
        get_verb(request) in _PLAIN_READS
        or name in _AUXILIARY_OPERATIONS
        or operation.server in _GRPC_SERVERS
    ):
        return name in _RECORDED_GRPC_CALLS
    return True


def changes_settings(operation: Operation) -> bool:
    """Return whether an operation creates an object, or changes its settings."""
    is_membership = operation.name in {"NetworkConnect", "NetworkDisconnect"}
    return operation.action in {"create", "update"} and not is_membership


def get_start_result(operation: Operation) -> AccessResult | None:
    """Return the result to record before a stream sends data; None if only its end is recorded."""
    if operation.transfer is Transfer.HIJACK:
        return AccessResult.STARTED
    return AccessResult.SUCCEEDED if operation.method == "GET" else None


def is_end_recorded(start_result: AccessResult | None, result: AccessResult) -> bool:
    """Return whether to record a request's end. A read gets a second record only if it failed."""
    has_failed = result not in {AccessResult.SUCCEEDED, AccessResult.CANCELLED}
    return start_result is not AccessResult.SUCCEEDED or has_failed


def is_refusal(operation: Operation, result: AccessResult) -> bool:
    """Return whether a record goes to the refusal log, which unauthorized clients can flood."""
    needs_no_rights = operation.level in {AccessLevel.PUBLIC, AccessLevel.SELF}
    return result is AccessResult.REFUSED or (
        needs_no_rights and result is not AccessResult.SUCCEEDED
    )


def format_time(time_ns: int) -> str:
    """Format a record's time."""
    seconds, fraction = divmod(max(time_ns, 1), SECOND_NS)
    return f"{to_api_time(seconds * SECOND_NS + 1)[:19]}.{fraction:09}Z"


def split_by_object(audit: AuditAnnotations) -> list[AuditAnnotations]:
    """Return the annotations of each record of a request."""
    return [
        replace(audit, name=item.name, stack=item.stack, details=audit.details | item.details)
        for item in audit.objects
    ] or [audit]


def build_record(
    request: AccessRequest, audit: AuditAnnotations, outcome: Outcome, node: str, time_ns: int
) -> AuditRecord:
    """Build the audit record of a request from its annotations and outcome."""
    operation, principal = request.operation, request.principal
    target_object = audit.target_object or OwnedObject("")
    name = audit.name or target_object.name or request.target
    name = name or find_requested_name(operation, audit.exchange)
    stack = audit.stack or _find_stack(request, audit, name)
    target_changes: list[ObjectChange] = []
    other_changes: list[ObjectChange] = []
    for change in audit.changes:
        is_target = _is_target_change(change, request, target_object, name)
        (target_changes if is_target else other_changes).append(change)
    if target_changes and target_changes[0].name and not (audit.name or target_object.name):
        name, target_object = target_changes[0].name, OwnedObject(stack, target_changes[0].id)
    # The changes come last, because scripts match the start of the DETAILS column.
    details = extract_details(operation, audit.exchange) | audit.details
    details |= summarize_changes(target_changes, other_changes, stack)
    return AuditRecord(
        ID=audit.request_id,
        Time=format_time(time_ns),
        User=_truncate(audit.user or request.user),
        Credential=principal.kind.value,
        CredentialID=short_id(principal.credential_id),
        From=_truncate(_get_origin(principal)),
        Node=node,
        Operation=operation.name,
        Verb=get_verb(request),
        Kind=operation.resource,
        Object=_truncate(name),
        ObjectID=_truncate(target_object.id if target_object.id != name else ""),
        Stack=_truncate(stack),
        Details=_truncate_details(details | audit.details),
        Result=outcome.result.value,
        Status=outcome.status,
        Error=_truncate(outcome.message, MAX_TEXT_LENGTH),
    )


def build_loss_record(record_id: str, count: int, node: str, time_ns: int) -> AuditRecord:
    """Return the record that reports `count` records that could not be written."""
    return AuditRecord(
        ID=record_id,
        Time=format_time(time_ns),
        Node=node,
        Operation="AuditRecordsLost",
        Verb="create",
        Kind="audit",
        Details={"count": count},
        Result=AccessResult.FAILED.value,
        Error="records were lost, because they could not be written in time",
    )


def build_removal_record(
    record_id: str, operation: str, stack: str, details: Mapping[str, str], time_ns: int
) -> AuditRecord:
    """Return the record of a step in a stack's removal that no request has taken."""
    return AuditRecord(
        ID=record_id,
        Time=format_time(time_ns),
        Credential=PrincipalKind.SYSTEM.value,
        Operation=operation,
        Verb="delete",
        Kind="stack",
        Object=stack,
        Stack=stack,
        Details=_truncate_details({key: value for key, value in details.items() if value}),
        Result=AccessResult.SUCCEEDED.value,
    )


def _is_target_change(
    change: ObjectChange, request: AccessRequest, target_object: OwnedObject, name: str
) -> bool:
    """Return whether a change applies to the request's target object."""
    if change.id == target_object.id or change.kind in _SINGLETON_KINDS:
        return True
    if request.operation.resource not in {change.kind, "access"}:
        return False
    matches_id = (
        bool(request.target) and not target_object.name and change.id.startswith(short_id(name))
    )
    return matches_id or change.name == name


def _get_origin(principal: Principal) -> str:
    is_local = principal.kind is PrincipalKind.UNIX_USER
    return principal.name.rpartition("@")[2] if is_local else principal.address


def _find_stack(request: AccessRequest, audit: AuditAnnotations, name: str) -> str:
    """Return the stack that owns the object, or that would have owned it if creation failed."""
    operation = request.operation
    if audit.target_object is not None:
        return audit.target_object.stack
    if operation.resource == "stack":
        return request.target
    stack = "" if request.target else find_labelled_stack(audit.exchange)
    is_create = operation.action == "create" and operation.resource in _OWNED_KINDS
    rights = request.checked_rights
    if (
        is_create
        and rights is not None
        and rights is not UNRESTRICTED
        and operation.level is not AccessLevel.ADMIN
    ):
        with suppress(PermissionDenied):
            return choose_owner(rights, operation.resource, name, stack)
    return stack


def _truncate_details(details: Mapping[str, Detail]) -> dict[str, Detail]:
    return {
        key: _truncate_detail(value, MAX_CHANGE_LENGTH if key in CHANGE_KEYS else MAX_TEXT_LENGTH)
        for key, value in islice(details.items(), _MAX_DETAILS)
    }


def _truncate_detail(value: Detail, max_length: int) -> Detail:
    if isinstance(value, str):
        return _truncate(value, max_length)
    if not isinstance(value, list):
        return value
    items: list[str] = []
    remaining = max_length
    for item in value:
        if remaining <= 0:
            return [*items, _ELLIPSIS]
        items.append(_truncate(item, min(remaining, MAX_TEXT_LENGTH)))
        remaining -= len(items[-1]) + 1
    return items


def _truncate(text: str, max_length: int = MAX_NAME_LENGTH) -> str:
    """Truncate text, redact its tokens, and replace surrogates, which JSON cannot encode."""
    text = hide_tokens(text)
    bounded = text if len(text) <= max_length else text[:max_length] + _ELLIPSIS
    return bounded if bounded.isascii() else bounded.encode(errors="replace").decode()


class Outcome(Struct, frozen=True):
    """A request's result, with its HTTP status and error message, if any."""

    result: AccessResult
    status: int = 0
    message: str = ""


class _Response(Struct):
    """The fields of a response or progress line that report an error or identify a new object."""

    message: str = ""
    error: str = ""
    Id: str = ""
    ID: str = ""
    Name: str = ""


def classify_outcome(
    operation: Operation, exchange: Exchange, result: AccessResult, error: Exception | None
) -> Outcome:
    """Return a request's outcome. `result` only reflects whether the route raised an error."""
    status, message = exchange.status, ""
    if isinstance(error, SkepError):
        status, message = status or error.http, error.message
        if status == HTTPStatus.NOT_MODIFIED:
            return Outcome(AccessResult.SUCCEEDED, status)
    elif error is not None:
        message = type(error).__name__  # omit the message, which may contain secrets
    elif result is AccessResult.SUCCEEDED:
        result, message = _classify_response(exchange)
    if result is not AccessResult.REFUSED and _may_quote_secrets(operation, exchange, status):
        message = ""
    return Outcome(result, status, message)


def find_created_reference(exchange: Exchange) -> str:
    """Return the new object's id or name from a create response; "" if it has neither."""
    response = _decode(exchange.response) if exchange.status == HTTPStatus.CREATED else _Response()
    return response.Id or response.ID or response.Name


def _classify_response(exchange: Exchange) -> tuple[AccessResult, str]:
    if exchange.status >= HTTPStatus.BAD_REQUEST or exchange.response.startswith(_PROGRESS_ERROR):
        response = _decode(exchange.response)
        message = response.message or response.error
        is_refused = message.startswith(_REFUSAL_PREFIX)
        return AccessResult.REFUSED if is_refused else AccessResult.FAILED, message
    return AccessResult.CANCELLED if exchange.is_truncated else AccessResult.SUCCEEDED, ""


def _may_quote_secrets(operation: Operation, exchange: Exchange, status: int) -> bool:
    """Return whether an error message may quote a build argument or a value in the request body."""
    is_invalid_body = exchange.has_body and status == HTTPStatus.BAD_REQUEST
    return is_invalid_body or operation.resource == "build"


def _decode(body: bytes) -> _Response:
    try:
        return msgspec.json.decode(body, type=_Response)
    except (msgspec.MsgspecError, UnicodeError):
        return _Response()

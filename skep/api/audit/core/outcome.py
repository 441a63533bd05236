"""Determine a request's outcome from its error or its response."""

from __future__ import annotations

from http import HTTPStatus
from typing import Final

import msgspec
from msgspec import Struct

from skep.api.access.operation import Operation
from skep.api.access.request import AccessResult, Exchange
from skep.api.errors import SkepError

_PROGRESS_ERROR: Final = b'{"errorDetail":'
_REFUSAL_PREFIX: Final = "permission denied: "


class Outcome(Struct, frozen=True):
    """A request's result, with the HTTP status and the error's message, if it has them."""

    result: AccessResult
    status: int = 0
    message: str = ""


class _Response(Struct):
    """The fields that report an error in a response or a progress line, or a new object's id."""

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
        message = type(error).__name__  # its text may quote anything
    elif result is AccessResult.SUCCEEDED:
        result, message = _classify_response(exchange)
    if result is not AccessResult.REFUSED and _may_quote_secrets(operation, exchange, status):
        message = ""
    return Outcome(result, status, message)


def find_created_reference(exchange: Exchange) -> str:
    """Return the id, or else the name, in the response to a create; "" if it has neither."""
    response = _decode(exchange.response) if exchange.status == HTTPStatus.CREATED else _Response()
    return response.Id or response.ID or response.Name


def _classify_response(exchange: Exchange) -> tuple[AccessResult, str]:
    if exchange.status >= HTTPStatus.BAD_REQUEST or exchange.response.startswith(_PROGRESS_ERROR):
        response = _decode(exchange.response)
        message = response.message or response.error
        is_refused = message.startswith(_REFUSAL_PREFIX)
        return AccessResult.REFUSED if is_refused else AccessResult.FAILED, message
    return AccessResult.CANCELLED if exchange.is_cut else AccessResult.SUCCEEDED, ""


def _may_quote_secrets(operation: Operation, exchange: Exchange, status: int) -> bool:
    """Return whether an error may quote an invalid value of the body, or a build's argument."""
    is_invalid_body = exchange.has_body and status == HTTPStatus.BAD_REQUEST
    return is_invalid_body or operation.resource == "build"


def _decode(body: bytes) -> _Response:
    try:
        return msgspec.json.decode(body, type=_Response)
    except (msgspec.MsgspecError, UnicodeError):
        return _Response()

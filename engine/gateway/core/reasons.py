"""The gateway's reasons for answering or ending a request itself, in the words of the access log.

A rule that answers a request first runs `http-request set-var(txn.reason) str(WORD)`. WORD has only
lower-case letters and hyphens, and a row in `REASONS`. `access_log.name_reason` does the same in a
rule's condition.
"""

from __future__ import annotations

from http import HTTPStatus
from typing import Final

REASONS: Final = {
    "unknown-host": "no service has this host name and path",
    "malformed-request": "the request has an invalid header name, version or URL",
    "health-check": "answered a balancer's health check",
    "dot-segment": "the path has a .. segment",
    "https-redirect": "redirected to HTTPS",
    "acme-challenge": "answered an ACME challenge",
    "route-removed": "the route was removed",
    # The words below come from HAProxy's own decisions; see the functions.
    "bad-request": "the request is malformed, or its head is too large",
    "request-timeout": "the client did not send its request in time",
    "tls-failed": "the TLS handshake failed",
    "proxy-protocol": "the balancer sent no valid PROXY protocol header",
    "no-task": "the service has no task that accepts connections",
    "task-unreachable": "the task did not accept the connection",
    "task-closed": "the task closed the connection without a response",
    "task-dropped": "the task closed the connection without a response (path unknown)",
    "task-broke-off": "the task broke off its response",
    "invalid-response": "the task sent an invalid response",
    "invalid-body": "the body of the request or the response is malformed",
    "headers-too-large": "the headers leave no room for the gateway's own",
    "client-left": "the client left before the response",
    "client-left-early": "the client left during the response",
    "out-of-resources": "the gateway ran out of memory, sockets or ports",
    "gateway-ended": "the gateway ended the request",
    "host-redirect": "redirected to another host name",
    "prefix-redirect": "redirected to the prefix with a trailing slash",
    "address": "the client's address is not allowed",
    "rate-limit": "the client has exceeded the rate limit",
    "password": "the user name or password is missing or wrong",
    "login-busy": "too many passwords were waiting to be checked",
    "login-unchecked": "the node's daemon was away, or could not check the password",
    "no-passwords": "the secret with the passwords is missing or unusable",
    "maintenance": "the service is in maintenance",
    "body-too-large": "the body exceeds the limit",
    "length-required": "the body has no Content-Length, and is too long or too slow to measure",
}
"""The sentence for each value of `txn.reason`."""

PLANNED_REASONS: Final = ("maintenance",)
"""The reasons whose answers are not errors, even with a 5xx status."""

_BLOCKED_REASONS: Final = {400: "bad-request", 500: "headers-too-large", 502: "invalid-response"}


def explain_termination(state: str, status: int, *, has_task: bool) -> str:
    """Return the reason for one of HAProxy's termination states; "" for a normal end.

    The state's first letter says who ended the request, and its second in which phase.
    """
    cause, phase = state[:1].upper(), state[1:2]
    is_in_body = phase in ("D", "L")
    if cause == "-" or (cause in "CS" and status == HTTPStatus.SWITCHING_PROTOCOLS):
        return ""
    if cause == "C":
        return "client-left-early" if is_in_body and status else "client-left"
    if cause == "S" and phase in ("C", "Q"):
        return "task-unreachable" if has_task else "no-task"
    if cause == "S":
        return "task-broke-off" if is_in_body else "task-closed"
    if cause == "P":
        return "invalid-body" if is_in_body else _BLOCKED_REASONS.get(status, "gateway-ended")
    return "out-of-resources" if cause == "R" else "gateway-ended"


def explain_connection_error(error: str, status: int) -> str:
    """Return the reason why a connection had no request, from HAProxy's text for its error."""
    if "PROXY" in error:
        return "proxy-protocol"
    if not status and ("SSL" in error or "TLS" in error):
        return "tls-failed"
    return "request-timeout" if status == HTTPStatus.REQUEST_TIMEOUT else "bad-request"

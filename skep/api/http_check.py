"""A health check that the node runs as an HTTP request, so that the image needs no program for it.

A container stores it as the test `HTTP PORT HOST PATH`, a type that Docker ignores.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from http import HTTPStatus
from ipaddress import ip_address
from typing import Final

from msgspec import Struct

from skep.api.types.deploys.readiness import TcpListener

EMBEDDED_DNS: Final = "127.0.0.11"

_TYPE: Final = "HTTP"
_TEST: Final = re.compile(rf"{_TYPE} ([0-9]{{1,5}}) ([!-~]+) (/[!-~]*)")
_STATUS_LINE: Final = re.compile(rb"HTTP/\d\.\d (\d{3})")


class HttpCheck(Struct, frozen=True):
    """A GET request. The port 0 stands for the only port on which the container listens."""

    port: int
    host: str
    path: str

    def to_test(self) -> list[str]:
        """Return the check as the `Test` of a container's health check."""
        return [_TYPE, str(self.port), self.host, self.path]


class ProbeResponse(Struct, frozen=True):
    """The start of a response; empty if the connection has failed."""

    data: bytes = b""
    is_truncated: bool = False


def parse_http_check(test: Sequence[str]) -> HttpCheck | None:
    """Return the request that a health check's `Test` describes; None for any other test."""
    match = _TEST.fullmatch(" ".join(test)) if _TYPE in test[:1] else None
    return HttpCheck(int(match[1]), match[2], match[3]) if match else None


def format_request(path: str, host: str, user_agent: str) -> bytes:
    """Return a GET request that asks the server to close the connection."""
    return (
        f"GET {path} HTTP/1.1\r\nHost: {host}\r\nUser-Agent: {user_agent}\r\n"
        "Accept: */*\r\nConnection: close\r\n\r\n"
    ).encode()


def parse_status(response: bytes) -> int | None:
    """Return the status of a response; None if it is not HTTP."""
    line = _STATUS_LINE.match(response)
    return int(line[1]) if line else None


def choose_port(check: HttpCheck, listeners: Sequence[TcpListener]) -> tuple[int, str]:
    """Return the port to ask, and "" or the reason why no request can reach the server."""
    own = [listener for listener in listeners if listener.address != EMBEDDED_DNS]
    ports = sorted({listener.port for listener in own})
    port = check.port or (ports[0] if len(ports) == 1 else 0)
    addresses = [ip_address(listener.address) for listener in own if listener.port == port]
    if any(address.is_unspecified or address.is_loopback for address in addresses):
        return port, ""
    if addresses:
        return port, f"port {port} is open on {addresses[0]} only: bind it to 0.0.0.0"
    if not ports:
        return port, "no TCP port is open"
    listed = ", ".join(map(str, ports))
    return port, (
        f"port {port} is closed; open ports: {listed}"
        if port
        else f"the ports {listed} are open: name one, as in `health: {ports[0]}{check.path}`"
    )


def judge_response(check: HttpCheck, port: int, response: ProbeResponse) -> str:
    """Return why a response fails the check, or "". As in Kubernetes, 200 to 399 pass."""
    request, status = f"GET {check.path} on port {port}", parse_status(response.data)
    if status is None or response.is_truncated:
        return f"{request} gets no complete HTTP response"
    is_passed = HTTPStatus.OK <= status < HTTPStatus.BAD_REQUEST
    return "" if is_passed else f"{request} gets the status {status}"

"""Interpret the HTTP responses and exit codes of a member's probes."""

from __future__ import annotations

import re
from typing import Final, NamedTuple

from skep.api.errors import Unavailable
from skep.api.labels.table.replication import MemberProbe

MAX_RESPONSE_BYTES: Final = 1 << 16
_FIRST_SHELL_EXIT_CODE: Final = 126  # not executable, not found, or killed by a signal
_STATUS: Final = re.compile(rb"HTTP/1\.[01] ([2-5])[0-9]{2}\b")
_LENGTH: Final = re.compile(rb"(?im)^content-length: *([0-9]{1,9})\b")


class NoAnswer(Unavailable):
    """A probe has neither passed nor failed."""


class ProbeAnswer(NamedTuple):
    """A probe's result, with the response's body or the command's output."""

    has_passed: bool
    output: str = ""


def build_request(probe: MemberProbe) -> bytes:
    """Return the request of an HTTP probe. HTTP/1.0 rules out a chunked response."""
    headers = f"Host: localhost:{probe.port}\r\nUser-Agent: skep-role-probe\r\n"
    return f"GET {probe.path} HTTP/1.0\r\n{headers}\r\n".encode()


def is_complete(response: bytes) -> bool:
    """Return whether to stop reading before the server closes the connection."""
    head, separator, body = response.partition(b"\r\n\r\n")
    length = _LENGTH.search(head) if separator else None
    return len(response) >= MAX_RESPONSE_BYTES or bool(length and len(body) >= int(length[1]))


def parse_response(response: bytes) -> ProbeAnswer:
    """Return the answer of an HTTP probe, which passes with a status of 2xx. Errors: NoAnswer."""
    if (status := _STATUS.match(response)) is None:
        raise NoAnswer("the server has sent no HTTP response")
    body = response.partition(b"\r\n\r\n")[2]
    return ProbeAnswer(status[1] == b"2", body.decode(errors="replace"))


def parse_exit(exit_code: int, output: str) -> ProbeAnswer:
    """Return the answer of a command, which passes with the exit code 0. Errors: NoAnswer."""
    if not 0 <= exit_code < _FIRST_SHELL_EXIT_CODE:
        raise NoAnswer(f"the command was not found, or was killed (exit code {exit_code})")
    return ProbeAnswer(exit_code == 0, output)


def parse_lag_bytes(answer: ProbeAnswer | None) -> int | None:
    """Return the number that a lag probe has printed; None for any other result."""
    text = answer.output.strip() if answer is not None and answer.has_passed else ""
    return int(text) if re.fullmatch("[0-9]{1,18}", text) else None

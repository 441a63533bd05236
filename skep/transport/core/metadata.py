"""The headers and trailers of a gRPC call: its method, deadline and status.

Source:  gRPC over HTTP/2, "Requests" and "Responses"; gRPC's "Status codes".
"""

from __future__ import annotations

import math
import re
from collections.abc import Mapping
from functools import lru_cache
from typing import Final
from urllib.parse import quote_from_bytes, unquote

from protos.errors import from_status, to_status_code, to_status_details, to_trailing_metadata
from skep.api.errors import InvalidArgument, SkepError
from skep.transport.core.header_blocks import Headers, encode_block

RELAYED_USER_AGENT: Final = "skep-relayed"
"""The user agent prefix of a client that connects through a follower's relay."""

STATUS_CODES: Final = (
    "OK", "CANCELLED", "UNKNOWN", "INVALID_ARGUMENT", "DEADLINE_EXCEEDED", "NOT_FOUND",
    "ALREADY_EXISTS", "PERMISSION_DENIED", "RESOURCE_EXHAUSTED", "FAILED_PRECONDITION", "ABORTED",
    "OUT_OF_RANGE", "UNIMPLEMENTED", "INTERNAL", "UNAVAILABLE", "DATA_LOSS", "UNAUTHENTICATED",
)  # fmt: skip
"""Status code names, indexed by their numeric value."""
_CODES_BY_NUMBER: Final = {str(number): code for number, code in enumerate(STATUS_CODES)}
_CONTENT_TYPE: Final = ("content-type", "application/grpc")
_UNESCAPED_CHARACTERS: Final = bytes(range(0x20, 0x7F)).replace(b"%", b"")
_DETAILS_LIMIT_BYTES: Final = 7_000  # grpcio may refuse trailers of more than 8 KiB
_TIMEOUT: Final = re.compile(r"([0-9]{1,8})([HMSmun])")
_MAX_TIMEOUT_MS: Final = 99_999_999
_SECONDS_BY_UNIT: Final = {"H": 3600, "M": 60, "S": 1, "m": 1e-3, "u": 1e-6, "n": 1e-9}

RESPONSE_HEADERS: Final = encode_block([(":status", "200"), _CONTENT_TYPE])
OK_TRAILERS: Final = encode_block([("grpc-status", "0")])


@lru_cache(256)
def encode_request_headers(authority: str, path: str, timeout_s: float | None) -> bytes:
    """Return the header block that starts a call."""
    headers = [(":method", "POST"), (":scheme", "https"), (":path", path)]
    headers += [(":authority", authority), _CONTENT_TYPE, ("te", "trailers")]
    if timeout_s is not None:
        headers.append(("grpc-timeout", format_timeout(timeout_s)))
    return encode_block(headers)


def format_timeout(timeout_s: float) -> str:
    """Format a timeout as the value of a `grpc-timeout` header."""
    return f"{min(max(math.ceil(timeout_s * 1000), 1), _MAX_TIMEOUT_MS)}m"


@lru_cache(256)
def parse_timeout(text: str) -> float:
    """Parse a `grpc-timeout` header value into seconds. Errors: InvalidArgument."""
    if (match := _TIMEOUT.fullmatch(text)) is None:
        raise InvalidArgument("the header grpc-timeout must be at most eight digits and a unit")
    return int(match[1]) * _SECONDS_BY_UNIT[match[2]]


def encode_error_trailers(error: SkepError) -> bytes:
    """Return the header block that ends a failed call."""
    details = to_status_details(error)
    while len(escaped := escape_message(details)) > _DETAILS_LIMIT_BYTES:
        details = details[: len(details) // 2] + "…"
    status = str(STATUS_CODES.index(to_status_code(error)))
    return encode_block(
        [("grpc-status", status), ("grpc-message", escaped), *to_trailing_metadata(error)]
    )


def parse_error(trailers: Headers) -> SkepError | None:
    """Return the error in a call's trailers, or None if the call succeeded."""
    code, message = parse_status(trailers)
    return None if code == "OK" else from_status(code, message, trailers)


def parse_status(trailers: Mapping[str, str]) -> tuple[str, str]:
    """Return the name of the status code in a call's trailers, and the status message."""
    code = _CODES_BY_NUMBER.get(trailers.get("grpc-status", ""), "UNKNOWN")
    return code, unquote(trailers.get("grpc-message", ""))


def escape_message(details: str) -> str:
    """Percent-encode a status message for the `grpc-message` trailer."""
    return quote_from_bytes(details.encode(errors="replace"), _UNESCAPED_CHARACTERS)

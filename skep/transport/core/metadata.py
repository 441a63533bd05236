"""The headers and trailers of a gRPC call: its method, deadline and status.

Source:  gRPC over HTTP/2, "Requests" and "Responses"; gRPC's "Status codes".
"""

from __future__ import annotations

import math
import re
from functools import lru_cache
from typing import Final
from urllib.parse import quote_from_bytes, unquote

from protos.errors import from_status, to_status_code, to_status_details, to_trailing_metadata
from skep.api.errors import InvalidArgument, SkepError
from skep.transport.core.header_blocks import Headers, encode_block

RELAYED_USER_AGENT: Final = "skep-relayed"
"""Starts the user agent of a client whose connection passes a follower's relay."""

_CODES: Final = (
    "OK", "CANCELLED", "UNKNOWN", "INVALID_ARGUMENT", "DEADLINE_EXCEEDED", "NOT_FOUND",
    "ALREADY_EXISTS", "PERMISSION_DENIED", "RESOURCE_EXHAUSTED", "FAILED_PRECONDITION", "ABORTED",
    "OUT_OF_RANGE", "UNIMPLEMENTED", "INTERNAL", "UNAVAILABLE", "DATA_LOSS", "UNAUTHENTICATED",
)  # fmt: skip
_CODES_BY_NUMBER: Final = {str(number): code for number, code in enumerate(_CODES)}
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
        timeout_ms = min(max(math.ceil(timeout_s * 1000), 1), _MAX_TIMEOUT_MS)
        headers.append(("grpc-timeout", f"{timeout_ms}m"))
    return encode_block(headers)


@lru_cache(256)
def parse_timeout(text: str) -> float:
    """Return the seconds in the header `grpc-timeout`. Errors: InvalidArgument."""
    if (match := _TIMEOUT.fullmatch(text)) is None:
        raise InvalidArgument("the header grpc-timeout must be at most eight digits and a unit")
    return int(match[1]) * _SECONDS_BY_UNIT[match[2]]


def encode_error_trailers(error: SkepError) -> bytes:
    """Return the header block that ends a failed call."""
    details = to_status_details(error)
    while len(escaped := _escape(details)) > _DETAILS_LIMIT_BYTES:
        details = details[: len(details) // 2] + "…"
    status = str(_CODES.index(to_status_code(error)))
    return encode_block(
        [("grpc-status", status), ("grpc-message", escaped), *to_trailing_metadata(error)]
    )


def parse_error(trailers: Headers) -> SkepError | None:
    """Return the error with which a call ended; None if it succeeded."""
    code = _CODES_BY_NUMBER.get(trailers.get("grpc-status", ""), "UNKNOWN")
    if code == "OK":
        return None
    return from_status(code, unquote(trailers.get("grpc-message", "")), trailers)


def _escape(details: str) -> str:
    return quote_from_bytes(details.encode(errors="replace"), _UNESCAPED_CHARACTERS)

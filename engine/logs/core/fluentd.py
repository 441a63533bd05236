"""The `fluentd` log driver: the forward protocol, with one message per line.

Source:  Fluentd, "Forward Protocol Specification v1"; Docker's options and fields.
"""

from __future__ import annotations

import struct
from collections.abc import Callable, Mapping
from dataclasses import replace

from msgspec import msgpack

from engine.core.timestamps import parse_timestamp
from engine.logs.core.line_reader import LogLine
from engine.logs.core.log_server import LogServer, TlsOptions, parse_address
from engine.logs.core.log_source import LogSource, line_id
from skep.api.errors import InvalidArgument
from skep.api.go_text import parse_bool, parse_size
from skep.process.times import SECOND_NS, parse_duration_ns

_BOOL_OPTIONS = (
    "fluentd-async",
    "fluentd-async-connect",
    "fluentd-request-ack",
    "fluentd-sub-second-precision",
)
# Validated but unused: the log file is the buffer, and sending is retried indefinitely.
_DURATION_OPTIONS = (
    "fluentd-async-reconnect-interval",
    "fluentd-retry-wait",
    "fluentd-read-timeout",
    "fluentd-write-timeout",
)
OPTIONS = frozenset(_BOOL_OPTIONS + _DURATION_OPTIONS) | {
    "tag", "labels", "labels-regex", "env", "env-regex",
    "fluentd-address", "fluentd-buffer-limit", "fluentd-max-retries",
}  # fmt: skip

_DEFAULT_ADDRESS = "tcp://127.0.0.1:24224"
_DEFAULT_PORT = 24224
_NETWORKS = frozenset({"tcp", "tcp+tls", "unix"})
_EVENT_TIME_EXT_TYPE = 0
_CHUNK_ID_LENGTH = 24
_ACK_BYTES = len(msgpack.encode({"ack": "x" * _CHUNK_ID_LENGTH}))


def check_options(options: Mapping[str, str]) -> None:
    """Validate the driver's options as Docker does. Errors: InvalidArgument."""
    for key in _BOOL_OPTIONS:
        _parse_bool(options, key)
    for key in _DURATION_OPTIONS:
        if options.get(key) and parse_duration_ns(options[key]) is None:
            raise InvalidArgument(f'{key}: time: invalid duration "{options[key]}"')
    limit = options.get("fluentd-buffer-limit")
    if limit and parse_size(limit) is None:
        raise InvalidArgument(f"fluentd-buffer-limit: invalid size: '{limit}'")
    retries = options.get("fluentd-max-retries")
    if retries and not retries.isdecimal():
        raise InvalidArgument(f'fluentd-max-retries: parsing "{retries}": invalid syntax')
    if options.get("fluentd-async") and options.get("fluentd-async-connect"):
        raise InvalidArgument(
            "conflicting options: cannot specify both 'fluentd-async' and 'fluentd-async-connect'"
        )
    list_servers(options)


def list_servers(options: Mapping[str, str]) -> tuple[LogServer, ...]:
    """Parse `fluentd-address`: `host:port`, or a tcp, tls or unix URL. Errors: InvalidArgument."""
    address = options.get("fluentd-address") or _DEFAULT_ADDRESS
    url = address if "://" in address else f"tcp://{address}"
    url = "tcp+" + url if url.startswith("tls://") else url
    server = parse_address(url, _NETWORKS, _DEFAULT_PORT)
    if server is None:
        raise InvalidArgument(f"invalid fluentd-address {address}")
    is_async = _parse_bool(options, "fluentd-async") or _parse_bool(
        options, "fluentd-async-connect"
    )
    ack_bytes = _ACK_BYTES if _parse_bool(options, "fluentd-request-ack") else 0
    tls = TlsOptions() if url.startswith("tcp+tls:") else None
    return (replace(server, tls=tls, is_optional=is_async, ack_bytes=ack_bytes),)


def create_encoder(
    source: LogSource, options: Mapping[str, str]
) -> Callable[[LogLine], list[bytes]]:
    """Return a function that encodes a line as a message."""
    common_fields = {
        "container_id": source.container_id,
        "container_name": f"/{source.name}",
        **source.extra,
    }
    sub_second_precision = _parse_bool(options, "fluentd-sub-second-precision")
    request_ack = _parse_bool(options, "fluentd-request-ack")

    def encode(line: LogLine) -> list[bytes]:
        record = {
            "source": line.stream.decode(),
            "log": line.text.decode(errors="replace"),
            **common_fields,
        }
        if line.ordinal:
            record |= _partial_fields(source, line)
        seconds, nanoseconds = divmod(parse_timestamp(line.timestamp.decode()), SECOND_NS)
        event_time: object = seconds
        if sub_second_precision:
            event_time = msgpack.Ext(_EVENT_TIME_EXT_TYPE, struct.pack(">II", seconds, nanoseconds))
        # The chunk id only needs to be unique per connection, so it can be truncated.
        chunk = line_id(source, line)[:_CHUNK_ID_LENGTH]
        option = {"chunk": chunk} if request_ack else {}
        return [msgpack.encode((source.tag, event_time, record, option))]

    return encode


def _partial_fields(source: LogSource, line: LogLine) -> dict[str, str]:
    return {
        "partial_message": "true",
        "partial_id": line_id(source, line),
        "partial_ordinal": str(line.ordinal),
        "partial_last": str(line.is_last).lower(),
    }


def _parse_bool(options: Mapping[str, str], key: str) -> bool:
    text = options.get(key)
    value = parse_bool(text) if text else False
    if value is None:
        raise InvalidArgument(f'{key}: strconv.ParseBool: parsing "{text}": invalid syntax')
    return value

"""The log driver `fluentd`: the forward protocol, one message for a line.

Source:  Fluentd, "Forward Protocol Specification v1"; Docker's options and fields.
"""

from __future__ import annotations

import struct
from collections.abc import Callable, Mapping
from dataclasses import replace

from msgspec import msgpack

from api.errors import InvalidArgument
from api.go_text import read_bool, read_size
from engine.core.logs.line_reader import LogLine
from engine.core.logs.log_server import LogServer, TlsOptions, parse_address
from engine.core.logs.log_source import LogSource, line_id
from engine.core.timestamps import parse_timestamp
from process.durations import duration_ns

_SWITCHES = (
    "fluentd-async",
    "fluentd-async-connect",
    "fluentd-request-ack",
    "fluentd-sub-second-precision",
)
# What they bound is the log file here, which is sent until the server has it.
_DURATIONS = (
    "fluentd-async-reconnect-interval",
    "fluentd-retry-wait",
    "fluentd-read-timeout",
    "fluentd-write-timeout",
)
OPTIONS = frozenset(_SWITCHES + _DURATIONS) | {
    "tag", "labels", "labels-regex", "env", "env-regex",
    "fluentd-address", "fluentd-buffer-limit", "fluentd-max-retries",
}  # fmt: skip

_DEFAULT = "tcp://127.0.0.1:24224"
_PORT = 24224
_NETWORKS = frozenset({"tcp", "tcp+tls", "unix"})
_NS = 1_000_000_000
_EVENT_TIME = 0
_CHUNK_ID_LENGTH = 24
_REPLY_BYTES = len(msgpack.encode({"ack": "x" * _CHUNK_ID_LENGTH}))


def check(options: Mapping[str, str]) -> None:
    """Refuse values that Docker refuses. Errors: InvalidArgument."""
    for key in _SWITCHES:
        _switch(options, key)
    for key in _DURATIONS:
        if options.get(key) and duration_ns(options[key]) is None:
            raise InvalidArgument(f'{key}: time: invalid duration "{options[key]}"')
    limit = options.get("fluentd-buffer-limit")
    if limit and read_size(limit) is None:
        raise InvalidArgument(f"fluentd-buffer-limit: invalid size: '{limit}'")
    retries = options.get("fluentd-max-retries")
    if retries and not retries.isdecimal():
        raise InvalidArgument(f'fluentd-max-retries: parsing "{retries}": invalid syntax')
    if options.get("fluentd-async") and options.get("fluentd-async-connect"):
        raise InvalidArgument(
            "conflicting options: cannot specify both 'fluentd-async' and 'fluentd-async-connect'"
        )
    servers(options)


def servers(options: Mapping[str, str]) -> tuple[LogServer, ...]:
    """Return the server of `host:port`, `tcp://`, `tls://`, `unix://`. Errors: InvalidArgument."""
    address = options.get("fluentd-address") or _DEFAULT
    whole = address if "://" in address else f"tcp://{address}"
    whole = "tcp+" + whole if whole.startswith("tls://") else whole
    server = parse_address(whole, _NETWORKS, _PORT)
    if server is None:
        raise InvalidArgument(f"invalid fluentd-address {address}")
    is_async = _switch(options, "fluentd-async") or _switch(options, "fluentd-async-connect")
    replies = _REPLY_BYTES if _switch(options, "fluentd-request-ack") else 0
    tls = TlsOptions() if whole.startswith("tcp+tls:") else None
    return (replace(server, tls=tls, is_optional=is_async, reply_bytes=replies),)


def writer(source: LogSource, options: Mapping[str, str]) -> Callable[[LogLine], list[bytes]]:
    """Return what makes a message of a line."""
    same = {
        "container_id": source.container_id,
        "container_name": f"/{source.name}",
        **source.extra,
    }
    is_precise = _switch(options, "fluentd-sub-second-precision")
    is_acknowledged = _switch(options, "fluentd-request-ack")

    def write(line: LogLine) -> list[bytes]:
        record = {
            "source": line.stream.decode(),
            "log": line.text.decode(errors="replace"),
            **same,
        }
        if line.ordinal:
            record |= _piece(source, line)
        seconds, nanoseconds = divmod(parse_timestamp(line.timestamp.decode()), _NS)
        moment: object = seconds
        if is_precise:
            moment = msgpack.Ext(_EVENT_TIME, struct.pack(">II", seconds, nanoseconds))
        # The id only has to differ from those of other messages on the same connection.
        chunk = line_id(source, line)[:_CHUNK_ID_LENGTH]
        option = {"chunk": chunk} if is_acknowledged else {}
        return [msgpack.encode((source.tag, moment, record, option))]

    return write


def _piece(source: LogSource, line: LogLine) -> dict[str, str]:
    return {
        "partial_message": "true",
        "partial_id": line_id(source, line),
        "partial_ordinal": str(line.ordinal),
        "partial_last": str(line.is_last).lower(),
    }


def _switch(options: Mapping[str, str], key: str) -> bool:
    text = options.get(key)
    found = read_bool(text) if text else False
    if found is None:
        raise InvalidArgument(f'{key}: strconv.ParseBool: parsing "{text}": invalid syntax')
    return found

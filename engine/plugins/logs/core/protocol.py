"""The `LogDriver` protocol: its JSON messages, and the encoding of log entries.

Log entries use two protobuf messages, with these field numbers:

    LogEntry                 1 source, 2 time_nano, 3 line, 4 partial, 5 partial_log_metadata
    PartialLogEntryMetadata  1 last, 2 id, 3 ordinal

They are encoded by hand, so that the engine need not load the protobuf library.
"""

from __future__ import annotations

from functools import lru_cache

from msgspec import Struct

from engine.logs.core.line_reader import LogLine, parse_record_time
from engine.logs.core.log_source import LogSource, line_id

_LENGTH_BYTES = 4
_LENGTH_DELIMITED = 2  # protobuf's wire type
_CONTINUATION_BIT = 0x80


class LoggerInfo(Struct, frozen=True, kw_only=True):
    """The container that a plugin logs for; `Config` holds the log options."""

    Config: dict[str, str]
    ContainerID: str
    ContainerName: str
    ContainerEntrypoint: str
    ContainerArgs: list[str]
    ContainerImageID: str
    ContainerImageName: str
    ContainerCreated: str
    ContainerEnv: list[str]
    ContainerLabels: dict[str, str]
    LogPath: str = ""
    DaemonName: str = "docker"


class LoggerCapability(Struct, frozen=True):
    """The optional features of a plugin."""

    ReadLogs: bool = False


class LoggerResponse(Struct, frozen=True):
    """The response of any method; only `LogDriver.Capabilities` sets `Cap`."""

    Cap: LoggerCapability = LoggerCapability()


def encode_entry(source: LogSource, line: LogLine) -> list[bytes]:
    """Encode a log line, or one chunk of a long line, as a length-prefixed `LogEntry`."""
    entry = _encode_origin(line.stream, line.timestamp) + _encode_bytes(3, line.text)
    if line.ordinal:
        metadata = (
            _encode_number(1, line.is_last)
            + _encode_bytes(2, line_id(source, line).encode())
            + _encode_number(3, line.ordinal)
        )
        entry += _encode_number(4, 1) + _encode_bytes(5, metadata)
    return [len(entry).to_bytes(_LENGTH_BYTES) + entry]


@lru_cache(maxsize=16)  # the lines of a burst share a timestamp
def _encode_origin(stream: bytes, timestamp: bytes) -> bytes:
    return _encode_bytes(1, stream) + _encode_number(2, max(parse_record_time(timestamp), 0))


def _encode_number(field: int, value: int) -> bytes:
    return bytes([field << 3]) + _encode_varint(value)


def _encode_bytes(field: int, value: bytes) -> bytes:
    return bytes([field << 3 | _LENGTH_DELIMITED]) + _encode_varint(len(value)) + value


def _encode_varint(value: int) -> bytes:
    encoded = bytearray()
    while value >= _CONTINUATION_BIT:
        encoded.append(value & 0x7F | _CONTINUATION_BIT)
        value >>= 7
    encoded.append(value)
    return bytes(encoded)

"""The `journald` log driver: encodes lines in the journal's native protocol.

Each field is a `KEY=value` line. If the value contains a newline, the field is written as the key,
a newline, the value's length as a little-endian uint64, the value, and a final newline.
Source:  systemd, "Native Journal Protocol". The field names are Docker's.
"""

from __future__ import annotations

import re
import struct
from collections.abc import Callable, Mapping

from engine.logs.core.line_reader import LogLine
from engine.logs.core.log_renderer import record_timestamp
from engine.logs.core.log_server import LogServer
from engine.logs.core.log_source import LogSource, line_id

OPTIONS = frozenset({"tag", "labels", "labels-regex", "env", "env-regex"})
SOCKET = "/run/systemd/journal/socket"

_PRIORITIES = {b"stdout": b"PRIORITY=6\n", b"stderr": b"PRIORITY=3\n"}


def list_servers(_: Mapping[str, str]) -> tuple[LogServer, ...]:
    """Return journald's socket as the only server."""
    return (LogServer(network="unixgram", path=SOCKET, accepts_memfd=True),)


def create_encoder(source: LogSource, _: Mapping[str, str]) -> Callable[[LogLine], list[bytes]]:
    """Return a function that encodes a line as a message."""
    fields = {
        "CONTAINER_ID": source.container_id[:12],
        "CONTAINER_ID_FULL": source.container_id,
        "CONTAINER_NAME": source.name,
        "CONTAINER_TAG": source.tag,
        "IMAGE_NAME": source.image_name,
        "SYSLOG_IDENTIFIER": source.tag,
        **{_to_field_name(name): value for name, value in source.extra.items()},
    }
    common_fields = b"".join(
        _encode_field(key, value.encode()) for key, value in fields.items() if key
    )

    def encode(line: LogLine) -> list[bytes]:
        message = b"MESSAGE=" + line.text + b"\n" + _PRIORITIES[line.stream] + common_fields
        message += b"SYSLOG_TIMESTAMP=" + record_timestamp(line.timestamp) + b"Z\n"
        return [message + _partial_fields(source, line) if line.ordinal else message]

    return encode


def _partial_fields(source: LogSource, line: LogLine) -> bytes:
    fields = {
        "CONTAINER_PARTIAL_ID": line_id(source, line),
        "CONTAINER_PARTIAL_ORDINAL": str(line.ordinal),
        "CONTAINER_PARTIAL_LAST": str(line.is_last).lower(),
    }
    if not line.is_last:
        fields["CONTAINER_PARTIAL_MESSAGE"] = "true"
    return b"".join(_encode_field(key, value.encode()) for key, value in fields.items())


def _to_field_name(name: str) -> str:
    """Convert a label or variable name to a valid journal field name: `com.x` becomes COM_X."""
    return re.sub(r"[^A-Z0-9]", "_", name.upper()).lstrip("_")


def _encode_field(key: str, value: bytes) -> bytes:
    if b"\n" not in value:
        return key.encode() + b"=" + value + b"\n"
    return key.encode() + b"\n" + struct.pack("<Q", len(value)) + value + b"\n"

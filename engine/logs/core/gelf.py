"""The `gelf` log driver: JSON for Graylog and compatible servers.

Source:  "GELF via UDP, via TCP" of Graylog's documentation; Docker's options and fields.
"""

from __future__ import annotations

import gzip
import zlib
from collections.abc import Callable, Mapping
from hashlib import sha256

import msgspec

from engine.core.timestamps import parse_timestamp
from engine.logs.core.line_reader import LogLine
from engine.logs.core.log_server import LogServer, parse_address
from engine.logs.core.log_source import LogSource
from skep.api.errors import InvalidArgument
from skep.process.times import MILLISECOND_NS

_RECONNECT_OPTIONS = frozenset({"gelf-tcp-max-reconnect", "gelf-tcp-reconnect-delay"})
OPTIONS = _RECONNECT_OPTIONS | {
    "tag", "labels", "labels-regex", "env", "env-regex",
    "gelf-address", "gelf-compression-type", "gelf-compression-level",
}  # fmt: skip

_LEVELS = {b"stdout": 6, b"stderr": 3}  # the syslog severities info and error
_COMPRESSORS: Mapping[str, Callable[[bytes, int], bytes]] = {
    "gzip": lambda data, level: gzip.compress(data, level, mtime=0),
    "zlib": zlib.compress,
    "none": lambda data, _: data,
}
_DEFAULT_COMPRESSION_LEVEL = "1"
_COMPRESSION_LEVELS = frozenset(map(str, range(-1, 10)))

# The size of a chunk includes its header.
_CHUNK_BYTES = 1420
_CHUNK_MAGIC = b"\x1e\x0f"
_CHUNK_HEADER_BYTES = 12
_MAX_CHUNKS = 128


def check_options(options: Mapping[str, str]) -> None:
    """Validate the driver's options as Docker does. Errors: InvalidArgument."""
    network = list_servers(options)[0].network
    for key, allowed in (
        ("gelf-compression-type", _COMPRESSORS.keys()),
        ("gelf-compression-level", _COMPRESSION_LEVELS),
    ):
        value = options.get(key)
        if value is None:
            continue
        if network != "udp":
            raise InvalidArgument("compression is only supported on UDP")
        if value not in allowed:
            error_message = f'unknown value "{value}" for log opt "{key}" for gelf log driver'
            raise InvalidArgument(error_message)
    for key in sorted(_RECONNECT_OPTIONS & options.keys()):
        if network != "tcp":
            raise InvalidArgument(f'"{key}" is only valid for TCP')
        if not options[key].isdecimal():
            raise InvalidArgument(f'"{key}" must be a positive integer')


def list_servers(options: Mapping[str, str]) -> tuple[LogServer, ...]:
    """Parse `gelf-address`. Errors: InvalidArgument."""
    address = options.get("gelf-address", "")
    if not address:
        raise InvalidArgument("gelf-address is a required parameter")
    if not address.startswith(("udp:", "tcp:")):
        raise InvalidArgument("gelf: endpoint needs to be TCP or UDP")
    server = parse_address(address, frozenset({"udp", "tcp"}), default_port=0)
    if server is None or not server.port:
        raise InvalidArgument("gelf: please provide gelf-address as proto://host:port")
    return (server,)


def create_encoder(
    source: LogSource, options: Mapping[str, str]
) -> Callable[[LogLine], list[bytes]]:
    """Return a function that encodes a line as messages; empty lines are dropped."""
    common_fields = {
        "_container_id": source.container_id,
        "_container_name": source.name,
        "_image_id": source.image_id,
        "_image_name": source.image_name,
        "_command": source.command,
        "_tag": source.tag,
        "_created": source.created,
        **{f"_{name.removeprefix('_')}": value for name, value in source.extra.items()},
    }
    is_udp = options["gelf-address"].startswith("udp:")
    compressor = _COMPRESSORS[options.get("gelf-compression-type", "gzip")]
    level = int(options.get("gelf-compression-level", _DEFAULT_COMPRESSION_LEVEL))

    def encode(line: LogLine) -> list[bytes]:
        if not line.text:
            return []
        time_ms = parse_timestamp(line.timestamp.decode()) // MILLISECOND_NS
        message = msgspec.json.encode(
            {
                "version": "1.1",
                "host": source.host,
                "short_message": line.text.decode(errors="replace"),
                "timestamp": time_ms / 1000,
                "level": _LEVELS[line.stream],
                **common_fields,
            }
        )
        return _split_into_chunks(compressor(message, level)) if is_udp else [message + b"\0"]

    return encode


def _split_into_chunks(message: bytes) -> list[bytes]:
    """Split a long message into GELF chunks; drop it if it exceeds the chunk limit."""
    if len(message) <= _CHUNK_BYTES:
        return [message]
    size = _CHUNK_BYTES - _CHUNK_HEADER_BYTES
    parts = [message[start : start + size] for start in range(0, len(message), size)]
    if len(parts) > _MAX_CHUNKS:
        return []
    header = _CHUNK_MAGIC + sha256(message).digest()[:8]
    return [header + bytes((number, len(parts))) + part for number, part in enumerate(parts)]

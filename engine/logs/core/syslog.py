"""The `syslog` log driver: validate its options, and encode lines as syslog messages.

Source:  Docker's options and formats; RFC 3164, 5424, 5425.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import replace
from functools import partial

from engine.logs.core.line_reader import LogLine
from engine.logs.core.log_server import LogServer, TlsOptions, parse_address
from engine.logs.core.log_source import LogSource
from skep.api.errors import InvalidArgument
from skep.api.go_text import parse_bool

_TLS_OPTIONS = frozenset(
    {"syslog-tls-ca-cert", "syslog-tls-cert", "syslog-tls-key", "syslog-tls-skip-verify"}
)
OPTIONS = _TLS_OPTIONS | {
    "tag", "labels", "labels-regex", "env", "env-regex",
    "syslog-address", "syslog-facility", "syslog-format",
}  # fmt: skip

_NETWORKS = frozenset({"tcp", "tcp+tls", "udp", "unix", "unixgram"})
_DEFAULT_PORT = 514
# Sockets of the local syslog daemon.
_LOCAL_SOCKETS = ("/dev/log", "/var/run/syslog", "/var/run/log")

_FACILITIES = (
    "kern", "user", "mail", "daemon", "auth", "syslog", "lpr", "news", "uucp", "cron", "authpriv",
    "ftp", "", "", "", "", *(f"local{number}" for number in range(8)),
)  # fmt: skip
_SEVERITIES = {b"stdout": 6, b"stderr": 3}  # info and error
# Parts of a log timestamp, such as `2024-01-01T00:00:00.000000000+00:00`.
_UP_TO_SECONDS, _UP_TO_MICROSECONDS, _ZONE = slice(19), slice(26), slice(29, None)
_MONTHS = ["Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec"]

_HeaderFormat = Callable[[LogSource, bytes, int], str]


def check_options(options: Mapping[str, str]) -> None:
    """Validate the driver's options as Docker does. Errors: InvalidArgument."""
    list_servers(options)
    _parse_facility(options.get("syslog-facility", ""))
    if options.get("syslog-format", "") not in _HEADER_FORMATS:
        raise InvalidArgument("Invalid syslog format")


def list_servers(options: Mapping[str, str]) -> tuple[LogServer, ...]:
    """Return the servers in the order to try them. The default is the local syslog sockets.

    Errors:  InvalidArgument.
    """
    address = options.get("syslog-address", "")
    if not address:
        return tuple(
            LogServer(network=network, path=path)
            for network in ("unixgram", "unix")
            for path in _LOCAL_SOCKETS
        )
    server = parse_address(address, _NETWORKS, _DEFAULT_PORT)
    if server is None:
        raise InvalidArgument(
            f"syslog-address should be in form proto://address, got {address} "
            f"(proto: {', '.join(sorted(_NETWORKS))})"
        )
    if server.network == "unix":
        # Unlike Docker, also try `unixgram`, and try it first: most syslog sockets use datagrams.
        return (replace(server, network="unixgram"), server)
    return (replace(server, tls=_parse_tls_options(options)) if _has_tls(options) else server,)


def create_encoder(
    source: LogSource, options: Mapping[str, str]
) -> Callable[[LogLine], list[bytes]]:
    """Return a function that encodes a line as a message."""
    format_name = options.get("syslog-format", "")
    format_header = _HEADER_FORMATS[format_name]
    facility_bits = _parse_facility(options.get("syslog-facility", "")) << 3
    # Over TLS, each RFC 5424 message is prefixed with its length.
    has_length_prefix = format_name.startswith("rfc5424") and _has_tls(options)

    def encode(line: LogLine) -> list[bytes]:
        if not line.text:  # Docker sends no empty lines
            return []
        priority = facility_bits | _SEVERITIES[line.stream]
        message = format_header(source, line.timestamp, priority).encode() + line.text + b"\n"
        return [b"%d %b" % (len(message), message) if has_length_prefix else message]

    return encode


def _format_unix(source: LogSource, timestamp: bytes, priority: int) -> str:
    return f"<{priority}>{_format_short_time(timestamp)} {source.tag}[{source.pid}]: "


def _format_rfc3164(source: LogSource, timestamp: bytes, priority: int) -> str:
    return f"<{priority}>{_format_short_time(timestamp)} {source.host} {source.tag}[{source.pid}]: "


def _format_rfc5424(precision: slice, source: LogSource, timestamp: bytes, priority: int) -> str:
    time, zone = timestamp[precision], timestamp[_ZONE]
    time_text = time.decode() + ("Z" if zone == b"+00:00" else zone.decode())
    tag = source.tag
    return f"<{priority}>1 {time_text} {source.host} {tag} {source.pid} {tag} - "


def _format_short_time(timestamp: bytes) -> str:
    """Format a timestamp as `Jan  2 15:04:05`, in its own time zone."""
    month, day, time = int(timestamp[5:7]), int(timestamp[8:10]), timestamp[11:19].decode()
    return f"{_MONTHS[month - 1]} {day:2} {time}"


_HEADER_FORMATS: Mapping[str, _HeaderFormat] = {
    "": _format_unix,
    "rfc3164": _format_rfc3164,
    "rfc5424": partial(_format_rfc5424, _UP_TO_SECONDS),
    "rfc5424micro": partial(_format_rfc5424, _UP_TO_MICROSECONDS),
}


def _parse_facility(text: str) -> int:
    """Parse a facility, given by name or number. Errors: InvalidArgument."""
    name = text or "daemon"
    if name in _FACILITIES:
        return _FACILITIES.index(name)
    if name.isdecimal() and len(name) < 20 and int(name) < len(_FACILITIES):
        return int(name)
    raise InvalidArgument("invalid syslog facility")


def _has_tls(options: Mapping[str, str]) -> bool:
    return options.get("syslog-address", "").startswith("tcp+tls:")


def _parse_skip_verify(options: Mapping[str, str]) -> bool:
    text = options.get("syslog-tls-skip-verify")
    skip_verify = parse_bool(text or "true")  # as in Docker, an empty value means true
    if skip_verify is None:
        raise InvalidArgument(f"invalid value for syslog-tls-skip-verify: {text}")
    return skip_verify and text is not None


def _parse_tls_options(options: Mapping[str, str]) -> TlsOptions:
    return TlsOptions(
        ca=options.get("syslog-tls-ca-cert", ""),
        cert=options.get("syslog-tls-cert", ""),
        key=options.get("syslog-tls-key", ""),
        verify=not _parse_skip_verify(options),
    )

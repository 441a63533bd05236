"""Parse and represent the server addresses of remote log drivers, such as `syslog-address`."""

from __future__ import annotations

from dataclasses import dataclass
from urllib.parse import urlsplit


@dataclass(frozen=True, slots=True, kw_only=True)
class TlsOptions:
    """TLS file paths ("" if unset), and whether to verify the server's certificate."""

    ca: str = ""
    cert: str = ""
    key: str = ""
    verify: bool = True


@dataclass(frozen=True, slots=True, kw_only=True)
class LogServer:
    """A log server's address. `network` is tcp, udp, unix (stream) or unixgram, as in Go.

    If `accepts_memfd` is set, a message that is too long for a datagram can be passed as a file
    descriptor. If `is_optional` is set, the container starts even if the server is unreachable.
    `ack_bytes` is the size of the server's acknowledgement of each message, or 0 if it sends none.
    """

    network: str
    host: str = ""
    port: int = 0
    path: str = ""
    tls: TlsOptions | None = None
    accepts_memfd: bool = False
    is_optional: bool = False
    ack_bytes: int = 0

    def __str__(self) -> str:
        """Format the address for error messages: `tcp 192.0.2.1:514`."""
        host = f"[{self.host}]" if ":" in self.host else self.host
        return f"{self.network} {self.path or f'{host}:{self.port}'}"


def parse_address(text: str, networks: frozenset[str], default_port: int) -> LogServer | None:
    """Parse an address such as `udp://host:514` or `unix:///dev/log`; None if it is invalid.

    For `tcp+tls`, the result is a plain tcp server; the caller adds the TLS options.
    """
    try:
        url = urlsplit(text)
        port = url.port
    except ValueError:
        return None
    if url.scheme not in networks:
        return None
    if url.scheme in {"unix", "unixgram"}:
        return LogServer(network=url.scheme, path=url.path) if url.path else None
    if url.path.strip("/"):
        return None
    host = url.hostname or "127.0.0.1"  # as in Go, no host means this machine
    port = default_port if port is None else port
    return LogServer(network=url.scheme.removesuffix("+tls"), host=host, port=port)

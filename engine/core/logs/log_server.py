"""Addresses of log servers."""

from __future__ import annotations

from dataclasses import dataclass
from urllib.parse import urlsplit


@dataclass(frozen=True, slots=True, kw_only=True)
class TlsOptions:
    """Files for a connection over TLS, "" for none; the server is verified unless told not to."""

    ca: str = ""
    cert: str = ""
    key: str = ""
    verify: bool = True


@dataclass(frozen=True, slots=True, kw_only=True)
class LogServer:
    """Where lines go: `network` is tcp, udp, unix (a stream) or unixgram, as Go names them.

    Messages too long for a unixgram go `accepts_memfd` where the server takes them so. A container
    starts without a server that `is_optional`. A server that acknowledges answers each message
    with `reply_bytes`.
    """

    network: str
    host: str = ""
    port: int = 0
    path: str = ""
    tls: TlsOptions | None = None
    accepts_memfd: bool = False
    is_optional: bool = False
    reply_bytes: int = 0

    def __str__(self) -> str:
        """Return it as error messages name it: `tcp 192.0.2.1:514`."""
        host = f"[{self.host}]" if ":" in self.host else self.host
        return f"{self.network} {self.path or f'{host}:{self.port}'}"


def parse_address(text: str, networks: frozenset[str], default_port: int) -> LogServer | None:
    """Return the server of `udp://host:514`, `unix:///dev/log` and the like, None for others.

    `tcp+tls` gives a tcp server without TLS files: the caller adds them.
    """
    try:
        found = urlsplit(text)
        port = found.port
    except ValueError:
        return None
    if found.scheme not in networks:
        return None
    if found.scheme in {"unix", "unixgram"}:
        return LogServer(network=found.scheme, path=found.path) if found.path else None
    if found.path.strip("/"):
        return None
    host = found.hostname or "127.0.0.1"  # as in Go, no host means this machine
    port = default_port if port is None else port
    return LogServer(network=found.scheme.removesuffix("+tls"), host=host, port=port)

"""The address of a daemon, in the forms that Docker's -H accepts."""

from __future__ import annotations

from pathlib import Path
from typing import Literal
from urllib.parse import unquote, urlsplit

from msgspec import Struct

from skep.api.errors import InvalidArgument

DEFAULT_SOCKET = "/run/skep.sock"
_DEFAULT_TCP_PORT = 2375
_FORMS = "write unix://PATH, tcp://HOST:PORT or ssh://[USER@]HOST[:PORT]"


class TlsFiles(Struct, frozen=True):
    """The TLS settings of a client. Without `ca` and `ca_pem`, the system CAs verify the daemon."""

    should_verify: bool
    ca: Path | None = None
    certificate: Path | None = None
    key: Path | None = None
    ca_pem: str = ""


class Endpoint(Struct, frozen=True):
    """The address and connection settings of a daemon or manager."""

    scheme: Literal["unix", "tcp", "ssh"]
    host: str = ""
    port: int | None = None
    path: str = ""
    """The socket for unix and ssh; a prefix of all routes for tcp."""
    user: str = ""
    tls: TlsFiles | None = None
    login: str = ""
    """The name of the context, if `skep login` has written it for this manager."""
    is_setup_context: bool = False
    """Whether it comes from a context with the address that `skep cluster init` writes."""

    @property
    def authority(self) -> str:
        """The host and port, as in a URL."""
        host = f"[{self.host}]" if ":" in self.host else self.host
        return f"{host}:{self.port}" if self.port else host

    def __str__(self) -> str:
        if self.scheme == "unix":
            return self.path
        user = f"{self.user}@" if self.user else ""
        return f"{self.scheme}://{user}{self.authority}{self.path}"


def parse_endpoint(
    address: str, tls: TlsFiles | None = None, default_port: int = _DEFAULT_TCP_PORT
) -> Endpoint:
    """Parse an address; without a scheme, it is TCP. Only TCP uses `tls`.

    Errors:  InvalidArgument. The message omits the address if it may contain a password.
    """
    address = address.strip()
    if not address:
        return Endpoint("tcp", "localhost", 2376, tls=tls) if tls else parse_endpoint("unix://")
    scheme, rest = address.split("://", 1) if "://" in address else ("tcp", address)
    if scheme == "unix":
        return Endpoint("unix", path=rest or DEFAULT_SOCKET)
    if ":" in rest.rpartition("@")[0]:
        raise InvalidArgument("the daemon's address must not contain a password: use an ssh key")
    invalid = InvalidArgument(f"invalid address {address}: {_FORMS}")
    try:
        url = urlsplit(f"//{rest}")
        host, port, user = url.hostname or "", url.port, unquote(url.username or "")
    except ValueError:
        raise invalid from None
    if url.query or url.fragment or port == 0 or not rest.isprintable() or " " in rest:
        raise invalid
    path = url.path.rstrip("/")
    if scheme == "ssh" and host:
        # Restore the case that urlsplit lowered: ssh_config host patterns are case-sensitive.
        host = url.netloc.rpartition("@")[2].lstrip("[")[: len(host)]
        return Endpoint("ssh", host, port, path, user)
    if scheme == "tcp" and not user and not rest.startswith("/"):
        return Endpoint("tcp", host or "localhost", port or default_port, path, tls=tls)
    raise invalid

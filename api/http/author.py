"""Identify a request's author, which is recorded in a service's revision history.

The author is the peer user of a Unix socket, or the common name of a client certificate.

The daemon or standalone manager inserts the author as the first `Skep-Author` header, so it takes
precedence over any such header that the client sent.
"""

from __future__ import annotations

import pwd
import re
import socket
import struct
from pathlib import Path
from typing import Any, Final

from starlette.requests import Request

AUTHOR_HEADER: Final = b"Skep-Author"

_UNPRINTABLE = re.compile(r"[^ -~]")
_UCRED = struct.Struct("3i")


def get_author(request: Request) -> str:
    """Return the sender of a request, as reported by the daemon; "" if it is missing."""
    return request.headers.get(AUTHOR_HEADER.decode(), "")


def build_author_header(author: str) -> tuple[bytes, bytes]:
    """Return the author header, with "?" in place of any character but printable ASCII."""
    return AUTHOR_HEADER, _UNPRINTABLE.sub("?", author).strip().encode()


def with_author(request: bytes, author: str) -> bytes:
    """Return a raw request with the author's header inserted as the first header."""
    request_line, crlf, rest = request.partition(b"\r\n")
    return b"%b%b%b: %b\r\n%b" % (request_line, crlf, *build_author_header(author), rest)


def peer_identity(transport: Any) -> str:
    """Return a connection's peer: `user@host`, a certificate's name, or an address."""
    certificate = transport.get_extra_info("peercert")
    if certificate:
        names = {key: value for part in certificate.get("subject", ()) for key, value in part}
        return str(names.get("commonName", "a client with a certificate"))
    sock = transport.get_extra_info("socket")
    if sock is None or sock.family != socket.AF_UNIX:
        return str((transport.get_extra_info("peername") or ("",))[0])
    credentials = sock.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, _UCRED.size)
    _, user_id, _ = _UCRED.unpack(credentials)
    return f"{_user_name(user_id)}@{socket.gethostname()}"


def peer_process_name(transport: Any) -> str:
    """Return the name of a Unix socket's peer process, or "". The peer can forge this name."""
    sock = transport.get_extra_info("socket")
    if sock is None or sock.family != socket.AF_UNIX:
        return ""
    try:
        raw = sock.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, _UCRED.size)
        name = Path(f"/proc/{_UCRED.unpack(raw)[0]}/comm").read_text(errors="replace")
    except OSError:  # it has exited, or runs in another PID namespace
        return ""
    return name.strip()


def _user_name(user_id: int) -> str:
    try:
        return pwd.getpwuid(user_id).pw_name
    except KeyError:
        return str(user_id)

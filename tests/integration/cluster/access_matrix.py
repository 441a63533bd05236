"""Read tests/data/access-matrix.txt, and send its requests over a connection of any kind."""

from __future__ import annotations

import ctypes
import http.client
import platform
import socket
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from dataclasses import dataclass
from pathlib import Path
from urllib.parse import unquote

import h2.connection
import h2.events

from tests.support.waiting import TIMEOUT_SCALE

ROLES = ("public", "user", "viewer", "operator", "deployer", "admin", "administrator")
TIMEOUT_S = 60 * TIMEOUT_SCALE
_TABLE = Path(__file__).parents[2] / "data/access-matrix.txt"
_UPGRADE = {"Connection": "Upgrade", "Upgrade": "tcp"}
_INVALID_GRPC_MESSAGE = b"\0\0\0\0\1\xff"
_GRPC_STATUSES = {b"7": 403, b"16": 401}
# The C library's function would change the user of all threads.
_SETRESUID = {"x86_64": 117, "aarch64": 147}


@dataclass(frozen=True)
class Row:
    """A line of the table; the file explains the columns."""

    section: str
    operation: str
    role: str = ""
    request: str = ""
    body: str = ""
    flags: str = ""

    @property
    def names_a_stack(self) -> bool:
        return "{s}" in self.request + self.body


@dataclass(frozen=True)
class Answer:
    """The status and the body of a response; a stream's body is read only for an error."""

    status: int
    text: str = ""

    @property
    def is_refusal(self) -> bool:
        """Docker also answers 403 for other reasons, such as a network that is in use."""
        is_denied = self.status == 403 and (not self.text or "permission denied: " in self.text)
        return is_denied or self.status in (401, 429)


def read_table() -> list[Row]:
    rows, section = [], ""
    for line in _TABLE.read_text().splitlines():
        if line.startswith("["):
            section = line.strip("[]")
        elif line and not line.startswith("#"):
            rows.append(Row(section, *(cell.strip() for cell in line.split("|"))))
    return rows


def connect_unix(path: Path, uid: int = 0) -> socket.socket:
    """Connect to a socket, which sees `uid` as its peer."""

    def connect_as_user() -> socket.socket:
        libc = ctypes.CDLL(None)
        assert libc.syscall(_SETRESUID[platform.machine()], -1, uid, -1) == 0
        libc.setfsuid(0)  # the user is not in the socket's group
        try:
            connection = socket.socket(socket.AF_UNIX)
            connection.connect(str(path))
        finally:
            libc.syscall(_SETRESUID[platform.machine()], -1, 0, -1)
        connection.settimeout(TIMEOUT_S)
        return connection

    with ThreadPoolExecutor(1) as thread:
        return thread.submit(connect_as_user).result()


class ApiCaller:
    """Sends requests on one connection, for as long as they leave it usable."""

    def __init__(self, connect: Callable[[], socket.socket], token: str = "") -> None:
        self._connect = connect
        self._headers = {"Authorization": f"Bearer {token}"} if token else {}
        self._http = http.client.HTTPConnection("localhost")

    def close(self) -> None:
        self._http.close()

    def send(self, request: str, body: str = "", flags: str = "") -> Answer:
        if self._http.sock is None:
            self._http.sock = self._connect()
        headers = {"Content-Type": "application/json", **self._headers}
        method, target = request.split()
        is_upgrade = "upgrade" in flags
        self._http.request(method, target, body or None, headers | (_UPGRADE if is_upgrade else {}))
        with self._http.getresponse() as response:
            if not (is_upgrade or "stream" in flags):
                return Answer(response.status, response.read().decode(errors="replace"))
            with closing(self._http):
                return Answer(
                    response.status, response.read().decode() if response.status >= 400 else ""
                )

    def call_grpc(self, method: str) -> Answer:
        """Call a method inside `POST /grpc`, with an invalid message."""
        with self._connect() as connection:
            headers = {
                "Host": "localhost",
                "Connection": "Upgrade",
                "Upgrade": "h2c",
                **self._headers,
            }
            lines = "".join(f"{name}: {value}\r\n" for name, value in headers.items())
            connection.sendall(f"POST /grpc HTTP/1.1\r\n{lines}\r\n".encode())
            head = b""
            while not head.endswith(b"\r\n\r\n"):
                head += connection.recv(1) or b"\r\n\r\n"
            status = int(head.split()[1])
            return _call_grpc(connection, method) if status == 101 else Answer(status)


def _call_grpc(connection: socket.socket, method: str) -> Answer:
    client = h2.connection.H2Connection()
    client.initiate_connection()
    headers = {":method": "POST", ":scheme": "http", ":authority": "skep", ":path": method}
    client.send_headers(1, [*headers.items(), ("content-type", "application/grpc")])
    client.send_data(1, _INVALID_GRPC_MESSAGE, end_stream=True)
    while True:
        connection.sendall(client.data_to_send())
        received = connection.recv(65536)
        assert received, f"{method} got no status"
        for event in client.receive_data(received):
            if isinstance(event, h2.events.ResponseReceived | h2.events.TrailersReceived):
                fields = dict(event.headers)
                if b"grpc-status" in fields:
                    message = unquote(fields.get(b"grpc-message", b"").decode())
                    return Answer(_GRPC_STATUSES.get(fields[b"grpc-status"], 400), message)

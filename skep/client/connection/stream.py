"""A connection to a daemon over any transport, with user-facing error messages."""

from __future__ import annotations

import io
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

from skep.api.errors import Forbidden, Unavailable
from skep.client.connection.transport import SocketTransport, Transport
from skep.client.core.endpoint import DEFAULT_SOCKET, Endpoint

_CONNECT_TIMEOUT_S = 30.0
_SOCKET_DENIED = "Only root and the socket's group may use it"


class DaemonStream:
    """A byte stream to a daemon. One thread may read while another writes.

    Errors:  Unavailable if the connection fails; another SkepError if a retry cannot help.
    """

    def __init__(
        self,
        endpoint: Endpoint,
        ssh_relay: str = "docker",
        timeout_s: float | None = None,
        open_transport: Callable[[], Transport] | None = None,
    ) -> None:
        self._endpoint = endpoint
        self._has_received = False
        self.read_ahead_bytes = 64 * 1024
        """Read buffer size for later responses. Use 1 to avoid reading past the headers."""
        with self._translate_errors():
            connect_timeout_s = min(timeout_s or _CONNECT_TIMEOUT_S, _CONNECT_TIMEOUT_S)
            self._transport = (
                open_transport()
                if open_transport
                else _open_transport(endpoint, ssh_relay, connect_timeout_s)
            )
        self.set_timeout(timeout_s)

    def set_timeout(self, timeout_s: float | None) -> None:
        """Limit the time that each later call may block."""
        self._transport.set_timeout(timeout_s)

    def recv(self, max_bytes: int) -> bytes:
        """Return the next bytes, or b"" once the daemon has closed its side."""
        with self._translate_errors():
            data = self._transport.recv(max_bytes)
        self._has_received = True
        return data

    def sendall(self, data: bytes) -> None:
        """Send all the data."""
        with self._translate_errors():
            self._transport.sendall(data)

    def close_write(self) -> None:
        """Signal the end of the input to the daemon, which can still respond."""
        with self._translate_errors():
            self._transport.close_write()

    def close(self) -> None:
        """Close both directions, and wake any thread that is blocked on them."""
        self._transport.close()

    def makefile(self, _mode: str) -> io.BufferedReader:
        """Return a reader for one HTTP response. Closing it leaves the connection open."""
        return io.BufferedReader(_RawReader(self), self.read_ahead_bytes)

    @contextmanager
    def _translate_errors(self) -> Iterator[None]:
        try:
            yield
        except OSError as error:
            failure = "lost the connection to" if self._has_received else "cannot reach"
            message = f"{failure} {self._endpoint}: {error.strerror or error}"
            if isinstance(error, PermissionError) and self._endpoint.scheme == "unix":
                raise Forbidden(f"{message}. {_SOCKET_DENIED}") from error
            if isinstance(error, FileNotFoundError) and self._endpoint.path == DEFAULT_SOCKET:
                message += ". Start the daemon, or choose a node with `docker context use` or -H"
            if isinstance(error, ConnectionResetError) and not self._has_received:
                message += suggest_tls_setting(self._endpoint)
            if self._endpoint.login and not self._has_received:
                message += (
                    "\nTo use this login at another manager of the cluster: "
                    f"skep login --move ADDRESS --context {self._endpoint.login}"
                )
            if self._endpoint.scheme == "ssh" and not self._has_received:
                message += _suggest_other_access(self._endpoint, message)
            raise Unavailable(message) from error


class _RawReader(io.RawIOBase):
    def __init__(self, stream: DaemonStream) -> None:
        self._stream = stream

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Any) -> int:
        data = self._stream.recv(len(buffer))
        buffer[: len(data)] = data
        return len(data)


def suggest_tls_setting(endpoint: Endpoint) -> str:
    """Return a TLS hint for the error raised when a server closes without responding."""
    if endpoint.scheme != "tcp":
        return ""
    if endpoint.tls is None:
        return ". If it uses TLS, add --tlsverify"
    return ". It may need a client certificate from its authority"


def _suggest_other_access(endpoint: Endpoint, message: str) -> str:
    """Return a hint for a daemon that ssh has not reached; "" if there is none."""
    user = f"{endpoint.user}@" if endpoint.user else ""
    if _SOCKET_DENIED in message:  # from `skep dial-stdio` on the node
        port = f"-p {endpoint.port} " if endpoint.port else ""
        return (
            f"\nTo run a command there as root: ssh {port}{user}{endpoint.host} sudo skep COMMAND"
        )
    if endpoint.is_setup_context:
        return (
            "\nIf this machine is down, switch to another manager. On a manager of an existing "
            f"cluster, this only sets up your access and a context: skep cluster init {user}MANAGER"
        )
    return ""


def _open_transport(endpoint: Endpoint, ssh_relay: str, timeout_s: float) -> Transport:
    if endpoint.scheme == "ssh":
        from skep.client.connection import ssh  # noqa: PLC0415 - slow to import

        return ssh.SshTransport(endpoint, ssh.build_ssh_command(endpoint, ssh_relay))
    if endpoint.tls is not None:
        from skep.client.connection.tls import TlsTransport  # noqa: PLC0415 - rarely needed

        return TlsTransport(endpoint, endpoint.tls, timeout_s)
    return SocketTransport(endpoint, timeout_s)

"""The ssh transport: the `ssh` program runs a command on the node, which relays to the socket."""

from __future__ import annotations

import os
import queue
import shlex
import subprocess
import tempfile
import threading
from collections.abc import Sequence
from contextlib import suppress

from skep.api.errors import Unauthenticated, Unsupported
from skep.client.connection.transport import RelayNotFound
from skep.client.core.endpoint import Endpoint
from skep.client.interrupts import take_item

_CHUNK_BYTES = 256 * 1024
_MAX_QUEUED_CHUNKS = 8
_EXIT_TIMEOUT_S = 5.0
_MAX_BANNER_BYTES = 1 << 20
_MAX_STDERR_BYTES = 64 * 1024
_MAX_MESSAGE_LENGTH = 2000
_COMMAND_NOT_FOUND = 127
# Retrying after these errors cannot succeed, and may get the client's address banned.
_LOGIN_FAILURES = ("Permission denied (", "Host key verification failed", "Too many authentication")


class SshTransport:
    """The standard input and output of an `ssh` process.

    A thread reads the output, since Windows has no time-outs on pipes. The output begins at
    `start`; the `banner` before it comes from the profile of the user's shell.
    """

    def __init__(self, endpoint: Endpoint, command: Sequence[str], start: bytes = b"HTTP/") -> None:
        self._endpoint, self._start = endpoint, start
        self.banner, self.has_begun = b"", False
        self._stderr = tempfile.TemporaryFile()  # noqa: SIM115 - closed by close()
        try:
            self._process = subprocess.Popen(
                command,
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=self._stderr,
            )
        except OSError as error:
            self._stderr.close()
            raise Unsupported(f"cannot run ssh for {endpoint}: {error.strerror}") from error
        assert self._process.stdin is not None
        self._input = self._process.stdin
        # A buffered file's own lock does not cover its `close`, which two threads may call.
        self._input_lock = threading.Lock()
        self._chunks: queue.Queue[bytes] = queue.Queue(_MAX_QUEUED_CHUNKS)
        self._unread = b""
        self._is_at_end = self._is_closed = False
        self._timeout_s: float | None = None
        threading.Thread(target=self._read_output, daemon=True).start()

    def set_timeout(self, timeout_s: float | None) -> None:
        """See Transport. Only reads time out; ssh's keepalives end a blocked write."""
        self._timeout_s = timeout_s

    def recv(self, max_bytes: int) -> bytes:
        """See Transport."""
        while not self._unread and not self._is_at_end and not self._is_closed:
            chunk = take_item(self._chunks, self._timeout_s)
            self._unread = chunk if self.has_begun else self._skip_banner(chunk)
            if not chunk or len(self.banner) > _MAX_BANNER_BYTES:
                self._is_at_end = True
                self._check_exit()
        data, self._unread = self._unread[:max_bytes], self._unread[max_bytes:]
        return data

    def sendall(self, data: bytes) -> None:
        """See Transport."""
        try:
            with self._input_lock:
                self._input.write(data)
                self._input.flush()
        except ValueError:
            raise ConnectionError("the connection is closed") from None

    def close_write(self) -> None:
        """See Transport."""
        with self._input_lock:
            self._input.close()

    def close(self) -> None:
        """See Transport."""
        self._is_closed = True
        self._process.kill()
        self._process.wait()
        with suppress(OSError):
            self.close_write()
        self._stderr.close()
        with suppress(queue.Empty):  # drain the queue, in case the thread is blocked on it
            while True:
                self._chunks.get_nowait()
        with suppress(queue.Full):  # wake a reader
            self._chunks.put_nowait(b"")

    def _skip_banner(self, chunk: bytes) -> bytes:
        self.banner, start, rest = (self.banner + chunk).partition(self._start)
        self.has_begun = bool(start)
        return start + rest

    def _read_output(self) -> None:
        assert self._process.stdout is not None
        with self._process.stdout as output:
            while not self._is_closed and (chunk := os.read(output.fileno(), _CHUNK_BYTES)):
                self._chunks.put(chunk)
        self._chunks.put(b"")

    def read_exit(self) -> tuple[int | None, str]:
        """Wait briefly for ssh to exit; return its exit code, and the end of its errors."""
        with suppress(subprocess.TimeoutExpired):
            self._process.wait(_EXIT_TIMEOUT_S)
        if self._is_closed:
            return None, ""
        self._stderr.seek(max(self._stderr.seek(0, os.SEEK_END) - _MAX_STDERR_BYTES, 0))
        return self._process.returncode, self._stderr.read().decode(errors="replace")

    def _check_exit(self) -> None:
        """Raise an error with ssh's message if it has failed."""
        exit_code, stderr = self.read_exit()
        if not exit_code:
            return
        message = " ".join(stderr[-_MAX_MESSAGE_LENGTH:].split())
        if exit_code == _COMMAND_NOT_FOUND:
            raise RelayNotFound(
                f"{self._endpoint} has neither docker nor skep in its PATH: {message}"
            )
        if any(failure in message for failure in _LOGIN_FAILURES):
            raise Unauthenticated(f"cannot log in to {self._endpoint}: {message}")
        raise ConnectionError(message or f"ssh exited with {exit_code}")


def build_ssh_command(endpoint: Endpoint, relay: str) -> list[str]:
    """Return the command line of ssh. `relay` is the program on the node: docker or skep."""
    socket_flags = ["--host", f"unix://{endpoint.path}"] if endpoint.path else []
    words = ["system", "dial-stdio"] if relay == "docker" else ["dial-stdio"]
    return [
        "ssh",
        *(("-l", endpoint.user) if endpoint.user else ()),
        *(("-p", str(endpoint.port)) if endpoint.port else ()),
        *("-o", "ConnectTimeout=30", "-o", "ServerAliveInterval=15", "-T"),
        *("--", endpoint.host, shlex.join([relay, *socket_flags, *words])),
    ]

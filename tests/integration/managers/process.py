"""Run a manager in its own process, as the daemon does."""

from __future__ import annotations

import http.client
import json
import os
import select
import signal
import socket
import subprocess
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from skep.api.access.principal import SYSTEM, Principal, encode_principal
from tests.integration.cluster.releases import find_python
from tests.support.forking.launcher import LAUNCHER, ForkedProcess
from tests.support.ports import free_port
from tests.support.waiting import wait_for_process

_REQUEST_TIMEOUT_S = 40.0


@dataclass
class ManagerResponse:
    """An HTTP response from a manager."""

    status: int
    headers: http.client.HTTPMessage
    body: bytes

    def json(self) -> Any:
        """Return the body decoded."""
        return json.loads(self.body)

    @property
    def message(self) -> str:
        """The message of an error response."""
        text: str = self.json()["message"]
        return text


class _UnixConnection(http.client.HTTPConnection):
    def __init__(self, path: Path, timeout_s: float = _REQUEST_TIMEOUT_S) -> None:
        super().__init__("manager", timeout=timeout_s)
        self._path = path

    def connect(self) -> None:
        self.sock = socket.socket(socket.AF_UNIX)
        self.sock.settimeout(self.timeout)
        self.sock.connect(str(self._path))


@dataclass
class ManagerProcess:
    """One manager: its directory, its port, and its process while it runs.

    `module` is run with `python -m`. `release` is the directory of an earlier release to run,
    by default on the distribution's Python.
    """

    directory: Path
    port: int = field(default_factory=free_port)
    process: subprocess.Popen[bytes] | ForkedProcess | None = None
    module: str = "manager"
    release: Path | None = None
    python: str | None = None

    @property
    def state(self) -> Path:
        """The state directory."""
        return self.directory / "swarm"

    @property
    def socket(self) -> Path:
        """The Unix socket of the HTTP API."""
        return self.directory / "manager.sock"

    @property
    def address(self) -> str:
        """The address that other nodes connect to."""
        return f"127.0.0.1:{self.port}"

    def start(self, *flags: str, orders: dict[str, Any] | None = None) -> dict[str, Any]:
        """Start the manager with `orders` on stdin; return its first stdout line, decoded."""
        self.directory.mkdir(parents=True, exist_ok=True)
        with (self.directory / "log").open("ab") as log:
            self.process = LAUNCHER.start(
                self._command(flags),
                may_fork=self.process is None and self.release is None,
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=log,
                cwd=self.release,
            )
        assert self.process.stdin is not None
        with suppress(BrokenPipeError):
            self.process.stdin.write(json.dumps(orders or {}).encode())
            self.process.stdin.close()
        startup: dict[str, Any] = json.loads(self._read_line())
        return startup

    def init(self, **request: Any) -> dict[str, Any]:
        """Bootstrap a cluster; return the ready line."""
        startup = self.start(
            "--init",
            orders={
                "Request": request,
                "Description": {"Hostname": self.directory.name},
            },
        )
        assert startup.get("ready"), startup
        return startup

    def request(
        self,
        method: str,
        target: str,
        content: Any = None,
        *,
        principal: Principal = SYSTEM,
        timeout_s: float = _REQUEST_TIMEOUT_S,
    ) -> ManagerResponse:
        """Send one request, with `content` as its JSON body unless it is None."""
        connection = _UnixConnection(self.socket, timeout_s)
        try:
            headers = {} if content is None else {"Content-Type": "application/json"}
            if principal is not SYSTEM:  # as a daemon reports its client
                headers["Skep-Principal"] = encode_principal(principal)
            body = None if content is None else json.dumps(content)
            connection.request(method, target, body, headers)
            response = connection.getresponse()
            return ManagerResponse(response.status, response.headers, response.read())
        finally:
            connection.close()

    def get(self, target: str) -> Any:
        """GET a path, assert status 200, and return the decoded JSON."""
        response = self.request("GET", target)
        assert response.status == 200, response.body
        return response.json()

    def stop(self) -> int:
        """Stop the manager with SIGTERM, as the daemon does; return its exit code."""
        assert self.process is not None
        self.process.send_signal(signal.SIGTERM)
        return self._reap()

    def kill(self) -> None:
        """SIGKILL the manager if it runs."""
        if self.process is not None and self.process.poll() is None:
            self.process.kill()
            self._reap()

    def suspend(self) -> None:
        """SIGSTOP the manager, so that it exists but does not respond."""
        assert self.process is not None
        os.kill(self.process.pid, signal.SIGSTOP)

    def resume(self) -> None:
        """SIGCONT the manager."""
        assert self.process is not None
        os.kill(self.process.pid, signal.SIGCONT)

    def log(self) -> str:
        """Return the manager's log, across all restarts."""
        return (self.directory / "log").read_text()

    def _command(self, flags: Sequence[str]) -> list[str]:
        return [
            *(self.python or find_python(self.release), "-m", self.module),
            *("--state-dir", str(self.state), "--socket", str(self.socket)),
            *("--listen", self.address, "--advertise", self.address),
            *flags,
        ]

    def _read_line(self) -> bytes:
        assert self.process is not None
        assert self.process.stdout is not None
        stdout = self.process.stdout
        wait_for_process(
            self.process.pid,
            lambda: select.select([stdout], [], [], 0)[0],
            f"the manager's first line; its log: {self.directory / 'log'}",
        )
        line = stdout.readline()
        assert line, f"the manager exited: {self.log()}"
        return line

    def _reap(self) -> int:
        assert self.process is not None
        with suppress(ProcessLookupError):
            os.kill(self.process.pid, signal.SIGCONT)
        code = self.process.wait(20)
        for stream in (self.process.stdin, self.process.stdout):
            if stream is not None:
                with suppress(BrokenPipeError):
                    stream.close()
        return code

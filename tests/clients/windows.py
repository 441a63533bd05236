"""A laptop with Windows: Wine runs a Python for Windows in a host's network namespace."""

from __future__ import annotations

import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from tests.clients.machine import PROGRAMS, TIMEOUT_S
from tests.integration.cluster.host import Host
from tests.support.waiting import wait_until

_PYTHON_DIR = PROGRAMS / "windows/env"
_REPOSITORY = Path(__file__).parents[2]


@dataclass
class Windows:
    """Wine's directory, and the host whose network it uses."""

    prefix: Path
    host: Host

    @property
    def project(self) -> Path:
        """The working directory of all programs, on the drive C:."""
        return self.prefix / "drive_c/My Projects/shop"

    def start(self, *command: str | Path) -> subprocess.Popen[bytes]:
        """Start a program of Linux, such as `wine`, with pipes for its three streams."""
        environment = {
            "PATH": "/usr/sbin:/usr/bin:/sbin:/bin",
            "LANG": "C.UTF-8",
            "WINEPREFIX": str(self.prefix),
            "TMPDIR": str(self.prefix),  # for the socket of Wine's server
            "WINEDEBUG": "-all",
            "WINEDLLOVERRIDES": "mscoree,mshtml=",  # otherwise Wine downloads Mono and Gecko
            "WINEPATH": f"Z:{_PYTHON_DIR}/Library/bin;C:\\bin",  # the first has openssl
            "PYTHONPATH": f"Z:{_REPOSITORY}",
            "PYTHONPYCACHEPREFIX": "C:\\bytecode",
        }
        network = f"--net=/run/netns/{self.host.network.namespace(self.host.number)}"
        return subprocess.Popen(
            ["nsenter", network, *command], cwd=self.project, env=environment,
            stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.PIPE,
        )  # fmt: skip

    def start_python(self, *arguments: str) -> subprocess.Popen[bytes]:
        """Start the Python for Windows."""
        return self.start("wine", _PYTHON_DIR / "python.exe", *arguments)

    def python(self, *arguments: str, stdin: bytes = b"", exit_code: int = 0) -> bytes:
        """Run the Python for Windows; check its exit code, and return its standard output."""
        with self.start_python(*arguments) as process:
            try:
                stdout, stderr = process.communicate(stdin, TIMEOUT_S)
            finally:
                process.kill()
        assert b"Traceback" not in stderr, stderr.decode(errors="replace")
        assert process.returncode == exit_code, (stdout + stderr).decode(errors="replace")
        return stdout

    def skep(self, *arguments: str, stdin: bytes = b"", exit_code: int = 0) -> bytes:
        """Like `python`, for the `skep` command."""
        return self.python("-m", "skep", *arguments, stdin=stdin, exit_code=exit_code)


@contextmanager
def start_windows(host: Host) -> Iterator[Windows]:
    """Yield a new installation of Windows 10."""
    with tempfile.TemporaryDirectory(prefix="wine-") as directory:
        windows = Windows(Path(directory), host)
        windows.project.mkdir(parents=True)
        # Wine's services start with the first program, inherit its streams, and end with the last.
        silence = ("sh", "-c", 'exec "$@" >/dev/null 2>&1', "-")
        hold = "open('C:/started', 'w'); input()"
        try:
            with windows.start(*silence, "wine", "winecfg", "-v", "win10") as process:
                assert process.wait(TIMEOUT_S) == 0
            with windows.start(*silence, "wine", _PYTHON_DIR / "python.exe", "-c", hold):
                wait_until((windows.prefix / "drive_c/started").exists, "Wine", TIMEOUT_S)
                yield windows
        finally:
            for flag in ("--kill", "--wait"):
                with windows.start("wineserver", flag) as process:
                    process.wait(TIMEOUT_S)

"""Start a daemon or a manager from a fork server, in place of `subprocess.Popen`."""

from __future__ import annotations

import itertools
import os
import select
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import threading
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

from skep.process import linux
from tests.support.forking import stub
from tests.support.forking.server import MODULES, select_fixed_variables
from tests.support.waiting import TIMEOUT_SCALE, wait_until

_REPOSITORY = Path(__file__).parents[3]
# A server's children share the seed of `hash()`. With two servers in turn, the nodes of a cluster
# still differ in the order of their sets.
_HASH_SEEDS = 2
_MAX_SERVER_PAIRS = 2 * _HASH_SEEDS
_IMPORT_TIMEOUT_S = 90


class ForkedProcess:
    """The part of `Popen` that the harnesses use. The PID and the signals are the program's."""

    def __init__(self, stub_process: subprocess.Popen[bytes], pid: int) -> None:
        self.pid = pid
        self.stdin, self.stdout = stub_process.stdin, stub_process.stdout
        self.returncode: int | None = None
        self._stub = stub_process
        self._pidfd: int | None = None
        self._lock = threading.Lock()
        with suppress(ProcessLookupError):
            self._pidfd = linux.pidfd_open(pid)

    def poll(self) -> int | None:
        return self.wait() if self._wait_for_program(0) else None

    def wait(self, timeout: float | None = None) -> int:
        status = self._stub.wait(timeout)
        # A stub that was killed ends before the program's threads have closed their files.
        wait_until(lambda: self._wait_for_program(20), "the program to follow its stub", 60)
        self.returncode = status
        return status

    def send_signal(self, number: int) -> None:
        with self._lock, suppress(ProcessLookupError):
            if self._pidfd is not None:
                linux.pidfd_send_signal(self._pidfd, number)

    def terminate(self) -> None:
        self.send_signal(signal.SIGTERM)

    def kill(self) -> None:
        self.send_signal(signal.SIGKILL)

    def _wait_for_program(self, timeout_ms: int) -> bool:
        """Return whether the program has ended."""
        with self._lock:
            if self._pidfd is not None:
                poller = select.poll()
                poller.register(self._pidfd, select.POLLIN)
                if poller.poll(timeout_ms):
                    os.close(self._pidfd)
                    self._pidfd = None
            return self._pidfd is None


class _ServerPair:
    """The servers of the daemon and of the manager, with this process's present environment."""

    def __init__(self) -> None:
        self.directory = Path(tempfile.mkdtemp(prefix="fork-servers-", dir="/tmp"))
        self.processes = [self._start(program) for program in MODULES]

    def _start(self, program: str) -> subprocess.Popen[bytes]:
        with (
            socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET) as listener,
            (self.directory / "log").open("ab") as log,  # says why a start was real
        ):
            listener.bind(str(self.directory / program))
            listener.listen()
            arguments = [program, str(listener.fileno()), str(self.directory / "manager")]
            # Python remembers whether it can seek in stdout. A pipe suits every later file.
            return subprocess.Popen(
                [sys.executable, "-m", "tests.support.forking.server", *arguments],
                stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log,
                pass_fds=[listener.fileno()], cwd=_REPOSITORY, start_new_session=True,
            )  # fmt: skip

    def preload_manager(self) -> None:
        """Send the manager's server an empty request, which it answers after its imports."""
        with (
            socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET) as connection,
            suppress(ConnectionError),  # without a server, the start is real
        ):
            connection.settimeout(_IMPORT_TIMEOUT_S * TIMEOUT_SCALE)
            connection.connect(str(self.directory / "manager"))
            connection.shutdown(socket.SHUT_WR)
            connection.recv(64)

    def retire(self) -> None:
        """Let the servers end after their last child."""
        shutil.rmtree(self.directory, ignore_errors=True)
        for process in self.processes:
            process.stdin.close()
            process.stdout.close()


class Launcher:
    """Forks while `is_enabled`. Only pytest sets that, so benchmarks measure real starts."""

    def __init__(self) -> None:
        self.is_enabled = False
        self._servers: dict[object, _ServerPair] = {}  # the most recently used comes last
        self._retired: list[_ServerPair] = []
        self._turns = itertools.cycle(range(_HASH_SEEDS))
        self._lock = threading.Lock()

    def start(
        self, command: Sequence[str], *, may_fork: bool, **options
    ) -> subprocess.Popen[bytes] | ForkedProcess:
        """Start a command in a new session; fork it if it runs `python -m agent` or `manager`.

        The kernel divides CPU time among sessions, and each container has its own.
        """
        index = _find_program(command)
        if not (self.is_enabled and may_fork) or index is None:
            return subprocess.Popen(command, start_new_session=True, **options)
        server = self._choose_servers().directory / command[index + 2]
        read_fd, write_fd = os.pipe()
        with open(read_fd, "rb") as report:
            with open(write_fd, "wb"):
                prefix = [sys.executable, "-IS", stub.__file__, str(server), str(write_fd)]
                process = subprocess.Popen(
                    [*command[:index], *prefix, *command[index:]],
                    start_new_session=True, pass_fds=[write_fd], **options,
                )  # fmt: skip
            pid = int(report.readline() or 0)
        return ForkedProcess(process, pid) if pid else process

    def preload_managers(self) -> None:
        """Return once the servers have imported the manager, which they do only on demand."""
        variables = select_fixed_variables(os.environ)
        with self._lock:
            pairs = [self._servers.get((variables, turn)) for turn in range(_HASH_SEEDS)]
        for servers in filter(None, pairs):
            servers.preload_manager()

    def close(self) -> None:
        """End the servers. One whose program still runs ends after it."""
        while self._servers:
            self._retire_oldest()
        for servers in self._retired:
            for process in servers.processes:
                with suppress(subprocess.TimeoutExpired):
                    process.wait(5)
        self._retired.clear()

    def _choose_servers(self) -> _ServerPair:
        with self._lock:
            key = select_fixed_variables(os.environ), next(self._turns)
            servers = self._servers[key] = self._servers.pop(key, None) or _ServerPair()
            if len(self._servers) > _MAX_SERVER_PAIRS:
                self._retire_oldest()
            return servers

    def _retire_oldest(self) -> None:
        self._retired.append(self._servers.pop(next(iter(self._servers))))
        self._retired[-1].retire()


def _find_program(command: Sequence[str]) -> int | None:
    """Return the index of the Python that runs the daemon or the manager."""
    for index, word in enumerate(command):
        if word == sys.executable and command[index + 1 : index + 2] == ["-m"]:
            return index if command[index + 2] in MODULES else None
    return None


def is_stub(command_line: bytes) -> bool:
    """Return whether the contents of /proc/PID/cmdline belong to a stub, or to its wrapper."""
    return os.fsencode(Path(stub.__file__).parent) in command_line


def find_forked_program(pid: int) -> int | None:
    """Return the PID of the program for which a process is the stub, if it is one."""
    with suppress(OSError):
        if is_stub(Path(f"/proc/{pid}/cmdline").read_bytes()):
            for line in Path(f"/proc/{pid}/fdinfo/{stub.PROGRAM_FD}").read_text().splitlines():
                if line.startswith("Pid:") and (program := int(line.split()[1])) > 0:
                    return program
    return None


LAUNCHER = Launcher()

"""A real daemon with private directories, bridge and firewall table, for tests and benchmarks."""

from __future__ import annotations

import json
import os
import shutil
import signal
import socket
import subprocess
import sys
import time
from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from docker.client import DockerClient

from skep.client.connection.api_client import connect_socket
from tests.support import xdist_worker
from tests.support.forking.launcher import LAUNCHER, ForkedProcess
from tests.support.waiting import TIMEOUT_SCALE, wait_for_process


def answers_ping(path: Path) -> bool:
    """Return whether a daemon answers at a socket."""
    try:
        with socket.socket(socket.AF_UNIX) as client:
            client.settimeout(5)
            client.connect(str(path))
            client.sendall(b"GET /_ping HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n")
            return b" 200 " in client.recv(4096)
    except OSError:
        return False


@dataclass
class Node:
    """One `skep daemon`. `name` (at most 8 characters) makes its bridge and table unique.

    With `may_fork`, its first start comes from a fork server. A restart is always real.
    """

    root: Path
    name: str
    flags: Sequence[str] = ()
    process: subprocess.Popen[bytes] | ForkedProcess | None = field(default=None, init=False)
    may_fork: bool = field(default=True, init=False)

    def __post_init__(self) -> None:
        """Create the configuration file, which `--config-file` requires to exist."""
        self.root.mkdir(parents=True, exist_ok=True)
        (self.root / "daemon.json").touch()

    @property
    def socket(self) -> Path:
        """The API's unix socket."""
        return self.root / "skep.sock"

    @property
    def url(self) -> str:
        """The socket's URL, for DOCKER_HOST."""
        return f"unix://{self.socket}"

    @property
    def log(self) -> Path:
        """The daemon's log file."""
        return self.root / "daemon.log"

    @property
    def command(self) -> list[str]:
        """The daemon's command line."""
        return [
            sys.executable, "-m", "agent", "daemon",
            "--config-file", str(self.root / "daemon.json"),
            "--host", self.url,
            "--data-root", str(self.root / "data"),
            "--exec-root", str(self.root / "exec"),
            "--pidfile", str(self.root / "skep.pid"),
            "--bridge", f"br-{self.name}",
            "--firewall-table", f"skep-{self.name}",
            *xdist_worker.POOL_FLAG,
            *self.flags,
        ]  # fmt: skip

    def start(self) -> None:
        """Start the daemon and return when it answers a ping."""
        self.root.mkdir(parents=True, exist_ok=True)
        with self.log.open("ab") as log:
            self.process = LAUNCHER.start(
                self.command, may_fork=self.may_fork and self.process is None,
                stdin=subprocess.DEVNULL, stdout=log, stderr=log,
            )  # fmt: skip
        self._wait_until_responding()

    def _wait_until_responding(self) -> None:
        assert self.process is not None
        what = f"the daemon to answer; its log: {self.log}"
        wait_for_process(self.process.pid, self._is_responding, what, 30)

    def _is_responding(self) -> bool:
        assert self.process is not None
        if self.process.poll() is not None:
            message = f"the daemon ended: {self.log.read_text()[-3000:]}"
            raise AssertionError(message)
        return answers_ping(self.socket)

    def is_running(self) -> bool:
        """Return whether the daemon process is running."""
        return self.process is not None and self.process.poll() is None

    def revive(self) -> None:
        """Make sure that the daemon responds, whatever state a test left it in."""
        if self.is_running():
            self._wait_until_responding()
        else:
            self.start()

    def kill(self) -> None:
        """Kill the daemon with SIGKILL, to simulate a crash."""
        assert self.process is not None
        self.process.kill()
        self.process.wait()

    def stop(self, timeout_s: float = 30) -> None:
        """Stop the daemon with SIGTERM."""
        if self.process is None or self.process.poll() is not None:
            return
        self.process.send_signal(signal.SIGTERM)
        try:
            self.process.wait(timeout_s * TIMEOUT_SCALE)
        except subprocess.TimeoutExpired:
            self.process.kill()
            self.process.wait()
            raise

    def docker(
        self,
        *args: str,
        check: bool = True,
        stdin: bytes | None = None,
        timeout_s: float = 60,
        environment: dict[str, str] | None = None,
    ) -> subprocess.CompletedProcess[str]:
        """Run the docker CLI against this daemon."""
        completed = subprocess.run(
            ["docker", "-H", self.url, *args],
            input=stdin,
            capture_output=True,
            timeout=timeout_s * TIMEOUT_SCALE,
            check=False,
            env={**os.environ, "DOCKER_CONFIG": str(self.root / "cli"), **(environment or {})},
        )
        result = subprocess.CompletedProcess(
            completed.args,
            completed.returncode,
            completed.stdout.decode(),
            completed.stderr.decode(),
        )
        if check and completed.returncode != 0:
            message = (
                f"docker {' '.join(args)}: {completed.returncode}: {result.stderr}{result.stdout}"
            )
            raise AssertionError(message)
        return result

    def get(self, target: str) -> Any:
        """Send a GET request to the API; return the decoded JSON."""
        with connect_socket(self.socket).open("GET", target) as response:
            return json.loads(response.read())

    def inspect(self, ref: str) -> dict[str, object]:
        """Return `docker inspect` of one container."""
        containers: list[dict[str, object]] = json.loads(
            self.docker("container", "inspect", ref).stdout
        )
        return containers[0]

    def api(self) -> DockerClient:
        """Return a docker-py client."""
        return DockerClient(base_url=self.url, timeout=int(60 * TIMEOUT_SCALE))

    def remove_containers(self) -> None:
        """Remove every container, running or not."""
        if ids := [container["Id"] for container in self.get("/containers/json?all=1")]:
            self.docker("rm", "-f", "-v", *ids)

    def remove_volumes(self) -> None:
        """Remove all unused volumes."""
        query = {"filters": {"all": ["true"]}}
        connect_socket(self.socket).call(
            "POST", "/volumes/prune", query=query, timeout_s=60 * TIMEOUT_SCALE
        )

    def destroy(self) -> None:
        """Remove the containers, stop the daemon, and delete all its resources."""
        try:
            if self.is_running() or self.leftovers()["bundles"]:
                self.revive()
                self.remove_containers()
                # Their bridges would outlive the daemon.
                self.docker("network", "prune", "-f")
        finally:
            self.stop()
            self._sweep()

    def _sweep(self) -> None:
        subprocess.run(["ip", "link", "del", f"br-{self.name}"], capture_output=True, check=False)
        table = f"skep-{self.name}"
        for family, name in (
            ("inet", table),
            ("bridge", f"{table}-icc"),
            ("ip", f"{table}-router"),
            ("ip6", f"{table}-router"),
        ):
            subprocess.run(
                ["nft", "delete", "table", family, name], capture_output=True, check=False
            )
        for mount in reversed(self.mounts()):
            subprocess.run(["umount", "-l", mount], capture_output=True, check=False)
        shutil.rmtree(self.root, ignore_errors=True)

    def mounts(self) -> list[str]:
        """Return the mount points under this daemon's directories, outermost first."""
        lines = Path("/proc/self/mountinfo").read_text().splitlines()
        points = [line.split()[4] for line in lines]
        return sorted(point for point in points if point.startswith(f"{self.root}/"))

    def leftovers(self) -> dict[str, list[str]]:
        """Return the mounts, links and directories that only containers should hold."""
        links = subprocess.run(
            ["ip", "-o", "link", "show", "master", f"br-{self.name}"],
            capture_output=True, text=True, check=False,
        ).stdout.splitlines()  # fmt: skip
        return {
            "mounts": self.mounts(),
            "links": links,
            "netns": _names(self.root / "exec" / "netns"),
            "bundles": _names(self.root / "exec" / "containers"),
            "roots": _names(self.root / "data" / "roots"),
        }

    def await_nothing_left(self) -> None:
        """Wait until removed containers have released their resources; fail with the rest."""
        deadline = time.monotonic() + 10 * TIMEOUT_SCALE
        while any((leftovers := self.leftovers()).values()):
            assert time.monotonic() < deadline, leftovers
            time.sleep(0.02)


def _names(directory: Path) -> list[str]:
    return sorted(entry.name for entry in directory.iterdir()) if directory.is_dir() else []

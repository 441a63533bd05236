"""The daemons under test: Skep, and Debian's dockerd if it is installed."""

from __future__ import annotations

import os
import secrets
import shutil
import signal
import subprocess
import tempfile
from dataclasses import dataclass
from pathlib import Path

from tests.integration.cluster.docker_host import REFERENCE_DIRECTORY, path_with
from tests.integration.node.conftest import new_node
from tests.integration.node.node import Node, wait_until


@dataclass
class Server:
    """A daemon under measurement: `marker` is in the command line of each of its helpers."""

    name: str
    url: str
    marker: str
    pid: int

    @property
    def socket(self) -> str:
        """The path of the unix socket."""
        return self.url.removeprefix("unix://")

    def docker(self, *args: str, stdin: bytes | None = None, timeout_s: float = 600) -> str:
        """Run the docker CLI; return its output, fail on an error."""
        result = subprocess.run(
            ["docker", "-H", self.url, *args],
            input=stdin, capture_output=True, timeout=timeout_s, check=False,
        )  # fmt: skip
        if result.returncode != 0:
            message = f"{self.name}: docker {' '.join(args)}: {result.stderr.decode()}"
            raise RuntimeError(message)
        return result.stdout.decode()

    def remove_containers(self) -> None:
        """Remove every container."""
        if ids := self.docker("ps", "-aq", "--no-trunc").split():
            self.docker("rm", "-f", "-v", *ids)


class Skep:
    """A Skep daemon with temporary directories."""

    def __init__(self) -> None:
        self._node: Node = new_node()

    def start(self) -> Server:
        """Start the daemon."""
        self._node.start()
        assert self._node.process is not None
        return Server("skep", self._node.url, str(self._node.root), self._node.process.pid)

    def stop(self) -> None:
        """Stop the daemon and remove its state."""
        self._node.destroy()


class Reference:
    """Debian's dockerd: unpacked by packaging/other_builders.sh, or else on the PATH."""

    def __init__(self, directory: Path = REFERENCE_DIRECTORY) -> None:
        self._path = path_with(directory)
        self._root = Path(tempfile.mkdtemp(prefix="skep-reference-"))
        # Concurrent runs each need their own bridge and subnet.
        number = secrets.randbelow(250)
        self._bridge = f"br-reference{number}"
        self._address = f"10.213.{number}.1/24"
        self._process: subprocess.Popen[bytes] | None = None
        self._tables_before: set[str] = set()

    @classmethod
    def is_installed(cls) -> bool:
        """Return whether there is a dockerd to compare with."""
        return shutil.which("dockerd", path=path_with(REFERENCE_DIRECTORY)) is not None

    def start(self) -> Server:
        """Start dockerd with its own bridge."""
        self._tables_before = _tables()
        bridge = self._bridge
        subprocess.run(["ip", "link", "add", bridge, "type", "bridge"], check=True)
        subprocess.run(["ip", "addr", "add", self._address, "dev", bridge], check=True)
        subprocess.run(["ip", "link", "set", bridge, "up"], check=True)
        socket = self._root / "docker.sock"
        dockerd = shutil.which("dockerd", path=self._path)
        assert dockerd is not None
        with (self._root / "log").open("wb") as log:
            self._process = subprocess.Popen(
                [
                    dockerd,
                    "-H", f"unix://{socket}",
                    "--data-root", str(self._root / "data"),
                    "--exec-root", str(self._root / "exec"),
                    "--pidfile", str(self._root / "docker.pid"),
                    "--bridge", bridge,
                ],
                stdout=log, stderr=log, env={**os.environ, "PATH": self._path},
            )  # fmt: skip
        wait_until(socket.exists, "dockerd's socket", 60)
        server = Server("dockerd", f"unix://{socket}", str(self._root), self._process.pid)
        wait_until(lambda: bool(server.docker("version")), "dockerd to answer", 60)
        return server

    def stop(self) -> None:
        """Stop dockerd and remove its state."""
        if self._process is not None:
            self._process.send_signal(signal.SIGTERM)
            self._process.wait(60)
        # dockerd leaves its rules and the bridge of swarm mode behind
        for table in _tables() - self._tables_before:
            if table in {"ip nat", "ip filter", "ip raw", "ip6 nat", "ip6 filter", "ip6 raw"}:
                subprocess.run(["nft", "delete", "table", *table.split()], check=False)
        for bridge in (self._bridge, "docker_gwbridge"):
            subprocess.run(["ip", "link", "del", bridge], check=False, capture_output=True)
        for line in reversed(Path("/proc/self/mountinfo").read_text().splitlines()):
            mount_point = line.split()[4]
            if mount_point.startswith(f"{self._root}/"):
                subprocess.run(["umount", "-l", mount_point], check=False)
        shutil.rmtree(self._root, ignore_errors=True)


def _tables() -> set[str]:
    """Return the firewall's tables, as "family name"."""
    result = subprocess.run(["nft", "list", "tables"], capture_output=True, text=True, check=True)
    return {line.removeprefix("table ") for line in result.stdout.splitlines()}

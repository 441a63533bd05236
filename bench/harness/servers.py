"""The daemons under test: Skep, and Debian's newest dockerd if it has been unpacked."""

from __future__ import annotations

import argparse
import os
import secrets
import shutil
import signal
import subprocess
import tempfile
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from pathlib import Path

from tests.integration.cluster.docker_host import REFERENCE_DIRECTORY, find_dockerd, path_with
from tests.integration.node.conftest import new_node
from tests.integration.node.node import Node, answers_ping
from tests.support.waiting import wait_until


def add_runtime_option(parser: argparse.ArgumentParser) -> None:
    """Add `--runtime`, whose value is the list of flags that select it in both daemons."""
    parser.add_argument(
        "--runtime",
        dest="daemon_flags",
        metavar="NAME",
        type=_to_runtime_flags,
        default=[],
        help="the OCI runtime of both daemons, such as crun; by default runc",
    )


def _to_runtime_flags(name: str) -> list[str]:
    path = shutil.which(name)
    if path is None:
        raise argparse.ArgumentTypeError(f"{name} is not installed")
    # A name of its own, since dockerd reserves the name runc.
    return ["--add-runtime", f"measured={path}", "--default-runtime", "measured"]


@dataclass
class Server:
    """A daemon under measurement: `marker` is in the command line of each of its helpers."""

    name: str
    url: str
    marker: str
    pid: int
    restart: Callable[[], None]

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

    def __init__(self, flags: Sequence[str] = ()) -> None:
        self._node: Node = new_node(*flags)
        self._server = Server("skep", self._node.url, str(self._node.root), 0, self._restart)

    def start(self) -> Server:
        """Start the daemon."""
        self._node.start()
        assert self._node.process is not None
        self._server.pid = self._node.process.pid
        return self._server

    def stop(self) -> None:
        """Stop the daemon and remove its state."""
        self._node.destroy()

    def _restart(self) -> None:
        self._node.stop()
        self.start()


class Reference:
    """Debian's dockerd, as packaging/other_builders.sh unpacks it."""

    def __init__(self, directory: Path = REFERENCE_DIRECTORY, flags: Sequence[str] = ()) -> None:
        self._directory = directory
        self._flags = flags
        self._root = Path(tempfile.mkdtemp(prefix="skep-reference-"))
        # Concurrent runs each need their own bridge and subnet.
        number = secrets.randbelow(250)
        self._bridge = f"br-reference{number}"
        self._address = f"10.213.{number}.1/24"
        self._process: subprocess.Popen[bytes] | None = None
        self._tables_before: set[str] = set()
        url = f"unix://{self._root}/docker.sock"
        self._server = Server("dockerd", url, str(self._root), 0, self._restart)

    @classmethod
    def is_installed(cls) -> bool:
        """Return whether there is a dockerd to compare with."""
        return find_dockerd(REFERENCE_DIRECTORY) is not None

    def start(self) -> Server:
        """Start dockerd with its own bridge."""
        self._tables_before = _tables()
        bridge = self._bridge
        subprocess.run(["ip", "link", "add", bridge, "type", "bridge"], check=True)
        subprocess.run(["ip", "addr", "add", self._address, "dev", bridge], check=True)
        subprocess.run(["ip", "link", "set", bridge, "up"], check=True)
        self._launch()
        return self._server

    def stop(self) -> None:
        """Stop dockerd and remove its state."""
        self._terminate()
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

    def _launch(self) -> None:
        dockerd = find_dockerd(self._directory)
        assert dockerd is not None, f"packaging/other_builders.sh unpacks {self._directory}"
        with (self._root / "log").open("ab") as log:
            self._process = subprocess.Popen(
                [
                    dockerd,
                    "-H", self._server.url,
                    "--data-root", str(self._root / "data"),
                    "--exec-root", str(self._root / "exec"),
                    "--pidfile", str(self._root / "docker.pid"),
                    "--bridge", self._bridge,
                    *self._flags,
                ],
                stdout=log, stderr=log, env={**os.environ, "PATH": path_with(self._directory)},
            )  # fmt: skip
        self._server.pid = self._process.pid
        wait_until(lambda: answers_ping(Path(self._server.socket)), "dockerd to answer", 60)

    def _terminate(self) -> None:
        if self._process is not None:
            self._process.send_signal(signal.SIGTERM)
            self._process.wait(60)

    def _restart(self) -> None:
        self._terminate()
        self._launch()


def _tables() -> set[str]:
    """Return the firewall's tables, as "family name"."""
    result = subprocess.run(["nft", "list", "tables"], capture_output=True, text=True, check=True)
    return {line.removeprefix("table ") for line in result.stdout.splitlines()}

"""A cluster host: a daemon with its own network namespace and hostname."""

from __future__ import annotations

import json
import os
import signal
import subprocess
import sys
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any

from tests.integration.cluster.lan import Lan, descendants, kill_all, read_cmdline, run
from tests.integration.node.node import Node
from tests.support.forking.launcher import is_stub
from tests.support.niceness import reset_niceness, with_niceness

_CHUNK = 1 << 16


@dataclass
class Host(Node):
    """One `skep daemon` in the namespace `number` of the network."""

    lan: Lan | None = None
    number: int = 0
    _niceness: int = field(default=0, init=False)

    @property
    def network(self) -> Lan:
        """The LAN that the host is attached to."""
        assert self.lan is not None
        return self.lan

    @property
    def hostname(self) -> str:
        """The hostname inside the host's UTS namespace."""
        return f"host{self.number}"

    @property
    def address(self) -> str:
        """The host's IPv4 address on the LAN."""
        return self.network.address(self.number)

    @property
    def address6(self) -> str:
        """The host's IPv6 address on the LAN."""
        return self.network.address6(self.number)

    @property
    def daemon(self) -> list[str]:
        """The daemon's command line inside the host."""
        return super().command

    @property
    def command(self) -> list[str]:
        """The command line that enters the host's namespaces and starts the daemon.

        It uses nsenter because `ip netns exec` would hide the cgroups behind a fresh /sys.
        """
        netns = f"/run/netns/{self.network.namespace(self.number)}"
        return [
            "nsenter", f"--net={netns}",
            "unshare", "--uts", "sh", "-c", 'hostname "$1"; shift; exec "$@"', "-", self.hostname,
            *(with_niceness(self._niceness, *self.daemon) if self._niceness else self.daemon),
        ]  # fmt: skip

    def start_with_priority(self) -> None:
        """Start the daemon ahead of other tests. Beside ten busy processes, it needs over 12 s."""
        self._niceness = -15
        try:
            self.start()
        finally:
            self._niceness = 0
        assert self.process is not None
        reset_niceness(self.process.pid)

    def run(self, *command: str, check: bool = True) -> str:
        """Run a command in the host's network namespace; return its stdout."""
        netns = self.network.namespace(self.number)
        return run("ip", "netns", "exec", netns, *command, check=check)

    def info(self) -> dict[str, Any]:
        """Return the Swarm section of `docker info`."""
        swarm_info: dict[str, Any] = json.loads(self.docker("info", "-f", "{{json .Swarm}}").stdout)
        return swarm_info

    def manager_pid(self) -> int | None:
        """Return the PID of the local manager, or None if none runs."""
        assert self.process is not None
        for pid in descendants([self.process.pid]):
            command_line = read_cmdline(pid)
            if b"manager" in command_line.split(b"\0") and not is_stub(command_line):
                return pid
        return None

    def kill_manager(self) -> None:
        """SIGKILL the local manager; the daemon lives and is expected to start it again."""
        pid = self.manager_pid()
        assert pid is not None, "no manager runs"
        kill_all([pid])

    def skep(self, *args: str, check: bool = True) -> str:
        """Run a `skep` command against this daemon; return its stdout."""
        return run(sys.executable, "-m", "agent", *args, "-H", self.url, check=check)

    def crash(self) -> None:
        """SIGKILL the daemon and the manager together; containers keep running."""
        assert self.process is not None
        kill_all(self.daemon_pids())
        self.process.wait()

    def kill_processes(self) -> None:
        """SIGKILL the daemon, the manager, the monitors and the containers at one moment."""
        self.network.kill_processes(self.number)
        if self.process is not None:
            self.process.wait()

    def freeze(self) -> None:
        """SIGSTOP the daemon and the manager, so that they exist but do not respond."""
        for pid in self.daemon_pids():
            os.kill(pid, signal.SIGSTOP)

    def thaw(self) -> None:
        """SIGCONT the daemon and the manager."""
        for pid in self.daemon_pids():
            os.kill(pid, signal.SIGCONT)

    def limit_disk(self, size_mib: int) -> None:
        """Mount a small tmpfs on the data root. Call this before the daemon's first start."""
        data = self.root / "data"
        data.mkdir(parents=True, exist_ok=True)
        run("mount", "-t", "tmpfs", "-o", f"size={size_mib}m,mode=0711", "tmpfs", str(data))

    def fill_disk(self) -> None:
        """Fill the tmpfs of `limit_disk` to the last byte."""
        with suppress(OSError), (self.root / "data" / "filler").open("ab", buffering=0) as filler:
            while filler.write(bytes(_CHUNK)):
                pass
        with suppress(OSError), (self.root / "data" / "filler").open("ab", buffering=0) as filler:
            while filler.write(b"\0"):
                pass

    def free_disk(self) -> None:
        """Free the space that `fill_disk` took."""
        (self.root / "data" / "filler").unlink()

    def destroy(self) -> None:
        """Kill the host's containers, monitors, daemon and manager, and remove its files."""
        self.kill_processes()
        self._remove_files()

    def _remove_files(self) -> None:
        # Deleting the namespace removes the bridge and nftables, but not mounts or directories.
        data = self.root / "data"
        for mount in reversed(self.mounts()):
            subprocess.run(["umount", "-l", mount], capture_output=True, check=False)
        run("rm", "-rf", "--one-file-system", str(self.root), check=False)
        assert not data.exists(), f"{data} is still there"

    def daemon_pids(self) -> list[int]:
        """Return the PIDs of the daemon and the manager, without monitors and containers."""
        if self.process is None or self.process.poll() is not None:
            return []
        manager = self.manager_pid()
        return [self.process.pid, *([] if manager is None else [manager])]

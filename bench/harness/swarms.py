"""Identically configured swarms of Skep and of Debian's dockerd, on hosts in namespaces."""

from __future__ import annotations

import json
import signal
import sys
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass

from bench.harness.cpu_meter import CpuMeter, cpu_meter
from bench.harness.servers import Reference
from tests.integration.cluster.docker_host import DockerHost
from tests.integration.cluster.host import Host
from tests.integration.cluster.hosts import Cluster, hosts_on_a_lan, start_all
from tests.integration.cluster.swarm import init_swarm, join
from tests.integration.node.images import busybox_archive
from tests.support.waiting import wait_until

_LIMIT_S = 60.0


@dataclass(frozen=True)
class Swarm:
    """Nodes that have the busybox image; the first is a manager, and at first the leader."""

    name: str
    hosts: Cluster
    meter: CpuMeter

    @property
    def manager(self) -> Host:
        """The manager's host."""
        return self.hosts[0]

    @property
    def socket(self) -> str:
        """The manager's unix socket."""
        return str(self.manager.socket)

    def cpu_s(self) -> float:
        """Return the CPU seconds of all daemons and containers."""
        return self.meter.read_s(self.hosts)

    def host(self, node_id: str) -> Host:
        """Return the host with this node ID."""
        return next(host for host in self.hosts if host.info()["NodeID"] == node_id)

    def until_ready(self) -> None:
        """Wait until all nodes are ready."""
        description = f"the nodes of {self.name} to be ready"
        wait_until(lambda: self._count_ready() == len(self.hosts), description, _LIMIT_S)

    def _count_ready(self) -> int:
        lines = self.manager.docker("node", "ls", "--format", "{{json .}}").stdout.splitlines()
        return [json.loads(line)["Status"] for line in lines].count("Ready")


@contextmanager
def swarms(
    size: int = 1, flags: Sequence[str] = (), *, alone: bool, managers: int = 1, outsiders: int = 0
) -> Iterator[list[Swarm]]:
    """Yield a Skep swarm and, if dockerd is installed and not `alone`, a dockerd swarm.

    Each LAN has `outsiders` more hosts without a daemon, which are numbered from `size`.
    """
    kinds: dict[str, type[Host]] = {"skep": Host}
    if not alone and Reference.is_installed():
        kinds["dockerd"] = DockerHost
    with ExitStack() as stack:
        contenders = []
        for name, kind in kinds.items():
            meter = stack.enter_context(cpu_meter())
            hosts = stack.enter_context(hosts_on_a_lan(size + outsiders, kind))
            swarm = Swarm(name, hosts[:size], meter)
            for host in swarm.hosts:
                host.flags = [*host.flags, *flags]
            form_swarm(swarm, managers)
            load_busybox(swarm.hosts)
            meter.add(swarm.hosts)
            contenders.append(swarm)
        yield contenders


def form_swarm(swarm: Swarm, managers: int) -> None:
    """Start all hosts, join them by default settings, and wait until all are ready."""
    first, *others = swarm.hosts
    start_all(swarm.hosts)
    init_swarm(first, "--advertise-addr", first.address)
    for number, other in enumerate(others, 1):
        join(
            other,
            first,
            "manager" if number < managers else "worker",
            "--advertise-addr",
            other.address,
        )
    swarm.until_ready()


def load_busybox(hosts: Cluster, tag: str = "busybox:latest") -> None:
    """Load the busybox image on all hosts."""
    archive = busybox_archive(tag)
    with ThreadPoolExecutor(len(hosts)) as pool:
        list(pool.map(lambda host: host.docker("load", stdin=archive), hosts))


def exit_on_signals() -> None:
    """Exit on SIGINT or SIGTERM, and then ignore both so that they cannot interrupt the cleanup."""
    signals = (signal.SIGINT, signal.SIGTERM)

    def exit_once(received: int, _frame: object) -> None:
        for number in signals:
            signal.signal(number, signal.SIG_IGN)
        sys.exit(128 + received)

    for number in signals:
        signal.signal(number, exit_once)

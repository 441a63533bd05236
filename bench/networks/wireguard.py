"""`make bench-wireguard`: throughput through Skep's WireGuard, beside plain WireGuard."""

from __future__ import annotations

import argparse
import os
import resource
import signal
import sys
from contextlib import suppress
from pathlib import Path

from bench.managers.store import Report
from bench.networks.baseline import BARE_PORT, bare_tunnel
from bench.networks.speed import Measurement, compare, run_iperf
from bench.networks.wireguard_baseline import (
    PLAIN_MTU,
    PLAIN_PORT,
    get_plain_address,
    plain_wireguard,
)
from tests.integration.cluster.gateway import host_netns
from tests.integration.cluster.host import Host
from tests.integration.cluster.hosts import Cluster
from tests.integration.cluster.internet import (
    Nat,
    Provider,
    Site,
    create_wireguard_swarm,
    hosts_at_providers,
)
from tests.integration.cluster.services import create_service, load_busybox, wait_for_tasks
from tests.integration.cluster.wireguard_hosts import (
    find_task,
    list_wireguard_go,
    read_wireguard_nodes,
)
from tests.support.waiting import TIMEOUT_SCALE, wait_until

_MIN_PERCENT = 85.0
_SITES = (
    Site(Provider.A),
    Site(Provider.B, role="worker"),
    Site(Provider.A, Nat.MASQUERADE, "worker"),
    Site(Provider.B, Nat.MASQUERADE, "worker"),
)
_IPERF_PORT = 5201
# Skep accepts no other TCP port from its interface.
_PEER_PORT = 2378
_VXLAN_BYTES = 50
_NICENESS = -15
_KERNEL_THREADS = Path("/proc/2/task/2/children")


def main() -> int:
    """Run the cases; return 1 if a target is missed."""
    parser = argparse.ArgumentParser(prog="bench.networks.wireguard", description=__doc__)
    parser.add_argument("--direct", action="store_true", help="only two hosts, without a relay")
    parser.add_argument("--seconds", type=int, default=2, help="of each transfer")
    options, report = parser.parse_args(), Report()
    if os.geteuid() != 0:
        sys.exit("bench needs root")
    # Exit through the context managers, so that the hosts are removed.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    with hosts_at_providers(_SITES[:2] if options.direct else _SITES) as hosts:
        start_cluster(hosts)
        with plain_wireguard(hosts[0], hosts[1:]):
            measure(hosts, report, options.seconds)
    return int(report.missed > 0)


def start_cluster(hosts: Cluster) -> None:
    """Create a swarm with an idle task on each host, and open the ports of the baseline."""
    manager = hosts[0]
    # The baseline's hub routes. If Skep enabled forwarding itself, it would forbid that.
    manager.run("sh", "-c", "echo 1 >/proc/sys/net/ipv4/ip_forward")
    for host in hosts:
        ports = ("udp", PLAIN_PORT), ("udp", BARE_PORT), ("tcp", _IPERF_PORT)
        host.network.load_firewall(host.number, *ports)
    create_wireguard_swarm(hosts, heartbeat=f"{5 * TIMEOUT_SCALE:.0f}s")
    load_busybox(hosts)
    manager.docker("network", "create", "-d", "overlay", "net")
    create_service(
        manager, "idle", "--mode", "global", "--network", "net", "busybox", "sleep", "1d"
    )
    wait_for_tasks(manager, "idle", len(hosts))
    for host in hosts:
        wait_until(
            lambda host=host: "match" in host.skep("network", "doctor", check=False),
            f"the paths of {host.hostname}",
            60,
        )


def measure(hosts: Cluster, report: Report, duration_s: int) -> None:
    """Compare each way through Skep with plain WireGuard between the same two hosts."""
    nodes = read_wireguard_nodes(hosts[0])
    print(f"implementation: {nodes[hosts[0].hostname]['Implementation']}")
    pids = [pid for host in hosts for pid in list_wireguard_go(host)]
    for thread in (thread for pid in pids for thread in os.listdir(f"/proc/{pid}/task")):
        os.setpriority(os.PRIO_PROCESS, int(thread), _NICENESS)  # as iperf3 has

    def transfer(near: Path, far: Path, address: str, port: int = _IPERF_PORT) -> Measurement:
        def run() -> tuple[float, float]:
            start_s = _read_cpu_s(pids)
            rate_mbit, _ = run_iperf(near, far, address, port, duration_s)
            return rate_mbit, (_read_cpu_s(pids) - start_s) / (rate_mbit * duration_s / 8000)

        return run

    def add(name: str, ends: tuple[Host, Host], way: Measurement, target: float | None) -> None:
        plain = transfer(*map(host_netns, ends), get_plain_address(ends[1]))
        costs = compare(report, name, way, plain, target)
        print(f"  CPU seconds for a GB: {costs[0]:.1f} and {costs[1]:.1f}", flush=True)

    def between_tasks(client: Host, server: Host) -> Measurement:
        return transfer(find_task(client, "idle")[0], *find_task(server, "idle"))

    server, client, *behind_nat = hosts
    add("container to container", (client, server), between_tasks(client, server), _MIN_PERCENT)
    ends = get_plain_address(client), get_plain_address(server)
    with bare_tunnel(client, server, ends, PLAIN_MTU - _VXLAN_BYTES) as tunnel:
        add("VXLAN by hand in plain WireGuard", (client, server), transfer(*tunnel), None)
    if behind_nat:
        add("relayed containers, beside a hub", tuple(behind_nat), between_tasks(*behind_nat), None)
    # The daemon must release its port. The interface and its rules stay.
    server.crash()
    address = nodes[server.hostname]["Address"]
    between_hosts = transfer(host_netns(client), host_netns(server), address, _PEER_PORT)
    add("host to host", (client, server), between_hosts, _MIN_PERCENT)


def _read_cpu_s(pids: list[int]) -> float:
    """Return the CPU time so far of ended commands, these processes and the kernel's threads."""
    commands, ticks = resource.getrusage(resource.RUSAGE_CHILDREN), 0
    for pid in (*pids, *_KERNEL_THREADS.read_text().split()):
        with suppress(FileNotFoundError, ProcessLookupError):
            fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
            ticks += int(fields[11]) + int(fields[12])
    return commands.ru_utime + commands.ru_stime + ticks / os.sysconf("SC_CLK_TCK")


if __name__ == "__main__":
    sys.exit(main())

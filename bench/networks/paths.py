"""Measure the probes between nodes: how soon a dead node gets no connection, and their CPU time."""

from __future__ import annotations

import argparse
import os
import secrets
import select
import socket
import subprocess
import sys
import time
from contextlib import ExitStack
from pathlib import Path

from bench.harness.network_cluster import WEB, BenchCluster, bench_cluster
from bench.managers.store import Report
from engine.networks.core.link_names import derive_endpoint_mac
from engine.overlay.update import apply_update
from engine.paths.report import probe_paths
from skep.api.types.networking.overlay import Member, NetworkUpdate, OverlayService
from tests.integration.cluster.host import Host
from tests.integration.cluster.lan import Lan
from tests.integration.node.dns_client import resolve_addresses
from tests.integration.node.overlay_flows import probing
from tests.integration.node.overlay_harness import NET, OverlayNode, in_namespace
from tests.support.waiting import wait_until

_LIMIT_MS = 1000.0
_LIMIT_PERCENT = 1.0
_CONNECT_INTERVAL_S = 0.01
_WATCH_S = 2.5
# Below the first retransmission of a SYN, which would reach another task.
_ANSWER_TIMEOUT_S = 0.5
_CPU_PERIOD_S = 20.0
_OWN_ADDRESS = "10.0.7.250"


def main() -> int:
    """Run the cases; return 1 if a target is missed."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--only", choices=("cut", "cpu"))
    parser.add_argument("--rounds", type=int, default=5, help="cuts of each node")
    parser.add_argument("--peers", type=int, default=100, help="at most 200")
    options, report = parser.parse_args(), Report()
    if options.only != "cut":
        measure_cpu(report, options.peers)
    if options.only != "cpu":
        with bench_cluster(3) as cluster:
            measure_cuts(cluster, report, options.rounds)
    print(f"load {os.getloadavg()[0]:.1f}")
    return int(report.missed > 0)


def measure_cuts(cluster: BenchCluster, report: Report, rounds: int) -> None:
    """Unplug a worker and the only manager in turn, while clients use the third node."""
    manager, worker, survivor = cluster.hosts
    manager.docker("network", "create", "-d", "overlay", "paths")
    cluster.create("web", "--mode", "global", "--network", "paths", "-p", "8080:80", WEB)
    tasks = cluster.running("web", 3)
    client = next(cluster.sandbox(task) for task in tasks if cluster.host_of(task) is survivor)
    wait_until(lambda: len(resolve_addresses(str(client), "tasks.web")) == 3, "all targets")
    (vip,) = resolve_addresses(str(client), "web")
    routes = {
        "virtual address": (client, (vip, 80)),
        "published port": (cluster.external_namespace(), (survivor.address, 8080)),
    }
    for role, victim in (("a worker", worker), ("the only manager", manager)):
        for name, (namespace, address) in routes.items():
            samples = []
            for number in range(rounds):
                wait_until(
                    lambda: len(resolve_addresses(str(client), "tasks.web")) == 3, "the return", 90
                )
                time.sleep(2 + 0.4 * number / rounds)  # at all phases of the probes
                samples.append(_cut(victim, namespace, address))
            label = f"cut of {role}: {name}"
            report.add(label, max(samples), "ms", _LIMIT_MS, least=False)
            print("  " + ", ".join(f"{sample:.0f}" for sample in samples))


def _cut(victim: Host, namespace: Path, address: tuple[str, int]) -> float:
    """Return the milliseconds from the cut to the start of the last unanswered connection."""

    def connect_steadily() -> float:
        pending: dict[socket.socket, float] = {}
        start_s = last_s = time.monotonic()
        while (now_s := time.monotonic()) < start_s + _WATCH_S:
            opened = socket.socket(type=socket.SOCK_STREAM | socket.SOCK_NONBLOCK)
            opened.connect_ex(address)
            pending[opened] = now_s
            time.sleep(_CONNECT_INTERVAL_S)
            answered = select.select([], pending, [], 0)[1]
            for client, opened_s in list(pending.items()):
                is_lost = client not in answered and now_s - opened_s > _ANSWER_TIMEOUT_S
                last_s = max(last_s, opened_s) if is_lost else last_s
                if is_lost or client in answered:
                    del pending[client]
                    client.close()
        for client in pending:
            client.close()
        return (last_s - start_s) * 1e3

    victim.network.unplug(victim.number)
    try:
        return in_namespace(namespace, connect_steadily)
    finally:
        victim.network.plug(victim.number)


def measure_cpu(report: Report, peer_count: int) -> None:
    """Measure a prober whose idle peers are bare tunnels. Its time includes their kernels' work."""
    lan = Lan(secrets.token_hex(3), peer_count + 1)
    with ExitStack() as stack:
        stack.callback(lan.destroy)
        lan.build()
        node = OverlayNode(lan, 0)
        stack.callback(node.destroy)
        node.put_network()
        node.start("client", _OWN_ADDRESS)
        peers = [_add_peer(lan, number) for number in range(1, peer_count + 1)]
        own = Member(id="client", addresses=(_OWN_ADDRESS,), node_id="own")
        service = OverlayService(id="web", names=("web",), targets={peer.id: 1 for peer in peers})
        update = NetworkUpdate(network_id=NET, members=(own, *peers), services=(service,))
        node.run(apply_update(node.overlay, update, "own"))
        stack.enter_context(probing(node))
        if broken := node.run(probe_paths(node.overlay)):
            sys.exit(f"{len(broken)} peers do not answer")
        start_s = node.run(_read_thread_time_s())
        time.sleep(_CPU_PERIOD_S)
        percent = 100 * (node.run(_read_thread_time_s()) - start_s) / _CPU_PERIOD_S
        report.add(f"probes of {peer_count} peers", percent, "% CPU", _LIMIT_PERCENT, least=False)


async def _read_thread_time_s() -> float:
    return time.thread_time()


def _add_peer(lan: Lan, number: int) -> Member:
    address = f"10.0.7.{number + 1}"
    commands = f"""
        link add vx type vxlan id 4097 dstport 4789 remote {lan.address(0)} nolearning
        link set vx address {derive_endpoint_mac([address])} mtu 1450 up
        address add {address}/24 dev vx
        neighbour add {_OWN_ADDRESS} lladdr {derive_endpoint_mac([_OWN_ADDRESS])} dev vx
    """
    command = ["ip", "-n", lan.namespace(number), "-batch", "-"]
    subprocess.run(command, input=commands, text=True, check=True)
    return Member(
        id=f"t{number}",
        addresses=(address,),
        node_id=f"n{number}",
        node_address=lan.address(number),
    )


if __name__ == "__main__":
    sys.exit(main())

"""WireGuard with the kernel's module, between a manager and a worker behind NAT."""

import re
import subprocess
import sys

import pytest

from tests.integration.cluster.cleartext import capture_cleartext
from tests.integration.cluster.internet import Nat, Provider, Site, hosts_at_providers, join_at_site
from tests.integration.cluster.services import create_service, load_busybox
from tests.integration.cluster.swarm import init_swarm, wait_until_settled
from tests.integration.cluster.wireguard_hosts import (
    SERVER,
    find_wireguard_interface,
    list_wireguard_go,
    read_wireguard_keys,
    read_wireguard_nodes,
    wait_until_tasks_connect,
)

SITES = (Site(Provider.A), Site(Provider.B, Nat.MASQUERADE, "worker"))


def start_swarm(hosts):
    """Start one program at a time, because an emulated machine is slow."""
    manager, *workers = hosts
    # The manager has 60 s to start, so its files are first read into the cache.
    subprocess.run([sys.executable, "-c", "import manager.wiring"], check=True)
    manager.start()
    init_swarm(manager, "--advertise-addr", manager.address, "--dispatcher-heartbeat", "2m")
    manager.skep("wireguard", "enable")
    for worker in workers:
        worker.start()
        join_at_site(worker, manager)
    wait_until_settled(hosts, 1)


def count_esp_packets(host):
    """Return the packets that IPsec has processed, by source and destination."""
    counts = {}
    states = host.run("ip", "-s", "xfrm", "state")
    for source, destination, packets in re.findall(
        r"^src (\S+) dst (\S+).*?lifetime current:.*?(\d+)\(packets\)",
        states,
        re.MULTILINE | re.DOTALL,
    ):
        counts[source, destination] = counts.get((source, destination), 0) + int(packets)
    return counts


def wait_until_both_networks_work(hosts):
    for network in ("net", "vault"):
        wait_until_tasks_connect(hosts, network)


@pytest.mark.timeout(3000)
def test_kernel_carries_vxlan_and_esp_through_a_rotation_and_a_lost_interface():
    with hosts_at_providers(SITES) as hosts, capture_cleartext(hosts[0].network) as capture:
        manager, worker = hosts
        start_swarm(hosts)
        load_busybox(hosts)
        manager.docker("network", "create", "-d", "overlay", "net")
        manager.docker("network", "create", "-d", "overlay", "--opt", "encrypted", "vault")
        networks = ("--network", "net", "--network", "vault")
        create_service(manager, "web", "--mode", "global", *networks, *SERVER)
        wait_until_both_networks_work(hosts)
        esp_packets = count_esp_packets(worker)
        old_keys = read_wireguard_keys(manager)

        manager.skep("wireguard", "rotate")
        wait_until_both_networks_work(hosts)
        nodes = read_wireguard_nodes(manager).values()
        manager.run("ip", "link", "del", find_wireguard_interface(manager))
        wait_until_both_networks_work(hosts)

        assert len(read_wireguard_keys(manager) - old_keys) == len(hosts)
        assert capture.take_findings() == []
        assert capture.judge.counts["WireGuard"] > 0
        assert [list_wireguard_go(host) for host in hosts] == [[], []]
        assert [node["Implementation"] for node in nodes] == ["kernel", "kernel"]
        first, second = (node["Address"] for node in nodes)
        assert esp_packets.keys() == {(first, second), (second, first)}
        assert 0 not in esp_packets.values()

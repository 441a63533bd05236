"""WireGuard with the kernel's module: a manager, and two workers behind NAT that need its relay."""

import subprocess
import sys

import pytest

from tests.integration.cluster.cleartext import capture_cleartext
from tests.integration.cluster.internet import (
    Nat,
    Provider,
    Site,
    create_wireguard_swarm,
    hosts_at_providers,
)
from tests.integration.cluster.services import create_service, load_busybox
from tests.integration.cluster.wireguard_hosts import (
    SERVER,
    find_wireguard_interface,
    list_wireguard_go,
    read_wireguard_keys,
    read_wireguard_nodes,
    wait_until_tasks_connect,
)

SITES = (
    Site(Provider.A),
    Site(Provider.A, Nat.MASQUERADE, "worker"),
    Site(Provider.B, Nat.MASQUERADE, "worker"),
)


@pytest.mark.timeout(3000)
def test_kernel_relays_and_encrypts_through_a_rotation_and_a_lost_interface():
    # The manager has 60 s to start, so its files are first read into the cache.
    subprocess.run([sys.executable, "-c", "import manager.wiring"], check=True)
    with hosts_at_providers(SITES) as hosts, capture_cleartext(hosts[0].network) as capture:
        manager = hosts[0]
        create_wireguard_swarm(hosts, heartbeat="2m")  # an emulated machine is slow
        load_busybox(hosts)
        manager.docker("network", "create", "-d", "overlay", "net")
        create_service(manager, "web", "--mode", "global", "--network", "net", *SERVER)
        wait_until_tasks_connect(hosts)
        old_keys = read_wireguard_keys(manager)

        manager.skep("wireguard", "rotate")
        wait_until_tasks_connect(hosts)
        nodes = read_wireguard_nodes(manager).values()
        manager.run("ip", "link", "del", find_wireguard_interface(manager))
        wait_until_tasks_connect(hosts)

        assert len(read_wireguard_keys(manager) - old_keys) == 3
        assert capture.take_findings() == []
        assert capture.judge.counts["WireGuard"] > 0
        assert [list_wireguard_go(host) for host in hosts] == [[], [], []]
        assert [node["Implementation"] for node in nodes] == ["kernel"] * 3

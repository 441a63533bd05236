"""A full ingress network is reported, and the manual's procedure gives it room."""

from __future__ import annotations

import pytest

from tests.integration.cluster.doctor import wait_until_doctor_passes
from tests.integration.cluster.gateway import host_netns
from tests.integration.cluster.host import Host
from tests.integration.cluster.hosts import hosts_on_a_lan, start_all
from tests.integration.cluster.services import create_service, load_busybox, wait_for_tasks
from tests.integration.cluster.swarm import init_swarm, join
from tests.integration.cluster.task_networks import (
    HOSTNAME_SERVER,
    create_network,
    short_ids,
    try_http_get,
)
from tests.manual import shell
from tests.manual.pages import example
from tests.support.waiting import wait_until


def get_message(manager: Host, host: Host) -> str:
    return str(manager.get(f"/nodes/{host.info()['NodeID']}")["Status"].get("Message", ""))


@pytest.mark.soak
def test_full_ingress_network_is_recreated_and_serves_across_its_subnets() -> None:
    """Each first subnet has five addresses, which two nodes and a service of two tasks use up."""
    with hosts_on_a_lan(4) as hosts:
        manager, worker, late, last = hosts
        start_all(hosts)
        load_busybox(hosts)
        init_swarm(
            manager, "--default-addr-pool", "10.9.0.0/24", "--default-addr-pool-mask-length", "29"
        )
        join(worker, manager, "worker")
        manager.docker("network", "rm", "ingress", stdin=b"y\n")
        create_network(manager, "ingress", "--ingress", "--subnet", "10.8.0.0/29")
        flags = "--replicas", "2", "-p", "8080:80", "--stop-grace-period", "0s"
        create_service(manager, "web", *flags, *HOSTNAME_SERVER)
        wait_for_tasks(manager, "web", 2)
        join(late, manager, "worker")
        wait_until(lambda: "no available IPv4" in get_message(manager, late), "the node's message")
        problems = manager.get("/cluster/overview")["Problems"]
        assert [problem["Reason"] for problem in problems] == ["network-full"]

        shell.run(manager, example("scale.md", "ingress-room"))

        tasks = wait_for_tasks(manager, "web", 2)
        addresses = sorted(task["NetworksAttachments"][0]["Addresses"][0] for task in tasks)
        assert [address.partition("/")[2] for address in addresses] == ["29", "12"]
        assert get_message(manager, late) == ""
        # The first subnet is full again, so the next node gets an address in the overflow subnet.
        join(last, manager, "worker")
        expected, client = short_ids(tasks), host_netns(manager)
        for host in hosts:
            wait_until(
                lambda host=host: (
                    {try_http_get(client, host.address, 8080) for _ in range(12)} == expected
                ),
                f"both tasks behind {host.hostname}",
            )
        wait_until_doctor_passes(hosts)

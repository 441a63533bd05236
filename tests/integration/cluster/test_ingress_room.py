"""A full ingress network is reported, and the manual's procedure gives it room."""

from __future__ import annotations

from tests.integration.cluster.doctor import wait_until_doctor_passes
from tests.integration.cluster.host import Host
from tests.integration.cluster.hosts import hosts_on_a_lan, start_all
from tests.integration.cluster.services import create_service, load_busybox, wait_for_tasks
from tests.integration.cluster.swarm import init_swarm, join
from tests.integration.cluster.test_overlay import (
    HOSTNAME_SERVER,
    create_network,
    host_netns,
    short_ids,
    try_http_get,
)
from tests.integration.node.node import wait_until

REMOVE_INGRESS = ("network", "rm", "ingress")


def get_message(manager: Host, host: Host) -> str:
    return str(manager.get(f"/nodes/{host.info()['NodeID']}")["Status"].get("Message", ""))


def test_full_ingress_network_is_recreated_and_serves_across_its_subnets() -> None:
    """Each first subnet has five addresses, which two nodes and a service of two tasks use up."""
    with hosts_on_a_lan(3) as hosts:
        manager, worker, late = hosts
        start_all(hosts)
        load_busybox(hosts)
        init_swarm(
            manager, "--default-addr-pool", "10.9.0.0/24", "--default-addr-pool-mask-length", "29"
        )
        join(worker, manager, "worker")
        manager.docker(*REMOVE_INGRESS, stdin=b"y\n")
        create_network(manager, "ingress", "--ingress", "--subnet", "10.8.0.0/29")
        flags = "--replicas", "2", "-p", "8080:80", "--stop-grace-period", "0s"
        create_service(manager, "web", *flags, *HOSTNAME_SERVER)
        wait_for_tasks(manager, "web", 2)
        join(late, manager, "worker")
        wait_until(lambda: "no available IPv4" in get_message(manager, late), "the node's message")
        problems = manager.get("/cluster/overview")["Problems"]
        assert [problem["Reason"] for problem in problems] == ["network-full"]

        manager.docker(
            "service", "update", "-d", "--update-parallelism", "0", "--publish-rm", "80", "web"
        )
        wait_until(
            lambda: not manager.docker(*REMOVE_INGRESS, stdin=b"y\n", check=False).returncode,
            "the tasks to leave the network",
        )
        create_network(manager, "ingress", "--ingress")
        manager.docker("service", "rollback", "-d", "web")

        def list_task_subnets() -> list[str]:
            return sorted(
                attachment["Addresses"][0].partition("/")[2]
                for task in wait_for_tasks(manager, "web", 2)
                for attachment in task.get("NetworksAttachments") or ()
            )

        wait_until(lambda: list_task_subnets() == ["12", "29"], "a task in each subnet", 60)
        assert get_message(manager, late) == ""
        expected = short_ids(wait_for_tasks(manager, "web", 2))
        client = host_netns(manager)
        for host in hosts:
            wait_until(
                lambda host=host: (
                    {try_http_get(client, host.address, 8080) for _ in range(12)} == expected
                ),
                f"both tasks behind {host.hostname}",
            )
        wait_until_doctor_passes(hosts)

"""Nodes find broken paths themselves: after a join, and when the only manager's machine is gone."""

from __future__ import annotations

from contextlib import ExitStack

from tests.integration.cluster.gateway import host_netns
from tests.integration.cluster.hosts import Cluster
from tests.integration.cluster.services import create_service, host_of, wait_for_tasks
from tests.integration.cluster.task_networks import (
    HOSTNAME_SERVER,
    create_network,
    http_get_once,
    resolve,
    short_ids,
    task_netns,
    try_http_get,
)
from tests.integration.node.overlay_flows import CLOSED_PORT
from tests.support.waiting import wait_until

HEARTBEAT = "5s"


def test_status_names_a_closed_port_before_any_task_runs(swarm: Cluster) -> None:
    manager, _, worker = swarm
    chain = f"type filter hook input priority 0; {CLOSED_PORT};"
    worker.run("nft", f"table inet provider {{ chain arriving {{ {chain} }}; }}")
    try:
        wait_until(lambda: "4789" in manager.skep("status", check=False), "the finding", 60)
        assert worker.hostname in manager.skep("status", check=False)
    finally:
        worker.run("nft", "delete table inet provider")

    wait_until(lambda: "4789" not in manager.skep("status", check=False), "the repair", 60)


def test_workers_stop_using_the_tasks_of_the_only_manager(swarm: Cluster) -> None:
    """Virtual addresses, DNS round robin, published ports and the gateway follow the probes."""
    manager, worker, _ = swarm
    create_network(manager, "paths_net", "--internal")
    options = {
        "plain": ("-p", "8080:80"),
        "routed": ("-p", "8081:80", "--label", "skep.http.port=80"),
        "rr": ("--endpoint-mode", "dnsrr"),
    }
    for name, flags in options.items():
        create_service(
            manager, name, "--mode", "global", "--network", "paths_net", *flags, *HOSTNAME_SERVER
        )
    tasks = {name: wait_for_tasks(manager, name, 3) for name in options}
    client = next(task_netns(swarm, task) for task in tasks["rr"] if host_of(swarm, task) is worker)
    everyone = short_ids([*tasks["plain"], *tasks["routed"]])
    survivors = everyone - set(manager.docker("ps", "-q").stdout.split())
    routes = [
        *((client, resolve(client, name)[0], 80) for name in ("plain", "routed")),
        *((host_netns(worker), worker.address, port) for port in (8080, 8081)),
    ]

    def are_all_served() -> bool:
        return everyone == {try_http_get(*route) for route in routes for _ in range(10)}

    wait_until(are_all_served, "all tasks to answer", 60)
    with ExitStack() as stack:
        manager.network.unplug(manager.number)
        stack.callback(manager.network.plug, manager.number)

        wait_until(lambda: len(resolve(client, "rr")) == 2, "the withdrawal")
        wait_until(lambda: len(resolve(client, "tasks.plain")) == 2, "the withdrawal")
        assert {http_get_once(*route) for route in routes for _ in range(20)} == survivors

        worker.crash()
        worker.start()

        wait_until(lambda: len(resolve(client, "rr")) == 2, "the next daemon's withdrawal", 60)
        assert {http_get_once(*route) for route in routes for _ in range(20)} == survivors

    wait_until(lambda: len(resolve(client, "rr")) == 3, "the return", 60)
    wait_until(are_all_served, "all tasks to answer again", 60)

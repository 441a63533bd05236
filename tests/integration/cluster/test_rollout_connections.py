"""A canary that refuses connections is aborted automatically, without Prometheus.

The bad version listens only on loopback: its health check passes, but clients are refused.
The readiness check is off, since it would keep all connections from such a task.
"""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.integration.cluster.gateway import host_netns
from tests.integration.cluster.host import Host
from tests.integration.cluster.hosts import Cluster
from tests.integration.cluster.services import (
    HEALTH_CHECK,
    create_service,
    remove_services,
    running_tasks,
    wait_for_tasks,
    wait_until_converged,
)
from tests.integration.cluster.steady_client import steady_load
from tests.integration.cluster.task_networks import (
    create_network,
    resolve,
    task_netns,
    try_http_get,
)
from tests.support.waiting import wait_until

PORT = 8091
SERVER = (
    "busybox", "sh", "-c", "mkdir /w; echo $AT > /w/index.html; exec httpd -f -p $AT -h /w",
)  # fmt: skip
ALL_INTERFACES, LOOPBACK = "0.0.0.0:80", "127.0.0.1:80"
LABELS = "strategy=canary", "steps=50:1h", "interval=5s"


@pytest.fixture(autouse=True)
def _clean_up(swarm: Cluster) -> Iterator[None]:
    create_network(swarm[0], "front")
    yield
    remove_services(swarm)
    swarm[0].docker("network", "rm", "front")


def create_web(manager: Host) -> None:
    """Create the service with four working tasks."""
    label_flags = [arg for label in LABELS for arg in ("--label", f"skep.rollout.{label}")]
    create_service(
        manager, "web", "--replicas", "4", "--network", "front", "-p", f"{PORT}:80", *HEALTH_CHECK,
        *label_flags, "--label", "skep.readiness=off", "-e", f"AT={ALL_INTERFACES}", *SERVER,
    )  # fmt: skip
    wait_for_tasks(manager, "web", 4)


def update_and_expect_abort(manager: Host, netns: Path, address: str, port: int) -> None:
    """Update to the version that refuses connections, and wait for its abort under load."""
    before = {task["ID"] for task in running_tasks(manager, "web")}
    with steady_load(netns, address, port, 20):
        manager.docker("service", "update", "-d", "--env-add", f"AT={LOOPBACK}", "web")
        wait_until(
            lambda: "aborted" in manager.skep("rollout", "status", "web"),
            "the end of the new version", 90,
        )  # fmt: skip
    assert "connections to the new tasks failed" in manager.skep("rollout", "status", "web")
    wait_until(
        lambda: {task["ID"] for task in running_tasks(manager, "web")} == before,
        "the old tasks alone",
    )
    wait_until_converged(manager, "web")
    assert {try_http_get(netns, address, port).strip() for _ in range(20)} == {ALL_INTERFACES}


def test_refused_connections_to_the_virtual_ip_abort_a_canary(swarm: Cluster) -> None:
    manager = swarm[0]
    create_web(manager)
    create_service(manager, "client", "--network", "front", "busybox", "sleep", "1000")
    netns = task_netns(swarm, wait_for_tasks(manager, "client", 1)[0])
    wait_until(lambda: bool(resolve(netns, "web")), "the name")

    update_and_expect_abort(manager, netns, resolve(netns, "web")[0], 80)


def test_refused_connections_to_a_published_port_abort_a_canary(swarm: Cluster) -> None:
    manager = swarm[0]
    create_web(manager)
    outside = host_netns(swarm[2]), swarm[1].address, PORT
    wait_until(lambda: try_http_get(*outside).strip() == ALL_INTERFACES, "the first answer")

    update_and_expect_abort(manager, *outside)

    wait_until(
        lambda: not any("connections" in host.run("nft", "list", "tables") for host in swarm),
        "the end of counting",
    )

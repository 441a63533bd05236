"""A version that runs well and answers nobody gives its traffic back by itself, without Prometheus.

It listens on its loopback alone: its health check is content, and clients are refused.
"""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.integration.cluster.host import Host
from tests.integration.cluster.hosts import Cluster
from tests.integration.cluster.services import (
    create_service,
    remove_services,
    running_tasks,
    wait_for_tasks,
)
from tests.integration.cluster.steady_client import steady_load
from tests.integration.cluster.test_overlay import (
    create_network,
    host_netns,
    resolve,
    sandbox,
    try_http_get,
)
from tests.integration.cluster.test_rollouts import HEALTH
from tests.integration.node.node import wait_until

PORT = 8091
ANSWER = (
    "busybox", "sh", "-c", "mkdir /w; echo $AT > /w/index.html; exec httpd -f -p $AT -h /w",
)  # fmt: skip
EVERYWHERE, LOOPBACK = "0.0.0.0:80", "127.0.0.1:80"
LABELS = "strategy=canary", "steps=50:1h", "interval=5s"


@pytest.fixture(autouse=True)
def _empty_again(swarm: Cluster) -> Iterator[None]:
    create_network(swarm[0], "front")
    yield
    remove_services(swarm)
    swarm[0].docker("network", "rm", "front")


def begin(manager: Host) -> None:
    """Run four tasks that answer."""
    named = [word for label in LABELS for word in ("--label", f"skep.rollout.{label}")]
    create_service(
        manager, "web", "--replicas", "4", "--network", "front", "-p", f"{PORT}:80", *HEALTH,
        *named, "-e", f"AT={EVERYWHERE}", *ANSWER,
    )  # fmt: skip
    wait_for_tasks(manager, "web", 4)


def until_aborted(manager: Host, place: Path, address: str, port: int) -> None:
    """Ask for the version that refuses, and see it aborted under traffic."""
    before = {each["ID"] for each in running_tasks(manager, "web")}
    with steady_load(place, address, port, 20):
        manager.docker("service", "update", "-d", "--env-add", f"AT={LOOPBACK}", "web")
        wait_until(
            lambda: "aborted" in manager.skep("rollout", "status", "web"),
            "the end of the new version", 90,
        )  # fmt: skip
    assert "connections to the new tasks failed" in manager.skep("rollout", "status", "web")
    wait_until(
        lambda: {each["ID"] for each in running_tasks(manager, "web")} == before,
        "the old tasks alone",
    )
    assert {try_http_get(place, address, port).strip() for _ in range(20)} == {EVERYWHERE}


def test_clients_of_a_virtual_address_that_are_refused_end_a_canary(swarm: Cluster) -> None:
    manager = swarm[0]
    begin(manager)
    create_service(manager, "client", "--network", "front", "busybox", "sleep", "1000")
    place = sandbox(swarm, wait_for_tasks(manager, "client", 1)[0])
    wait_until(lambda: bool(resolve(place, "web")), "the name")

    until_aborted(manager, place, resolve(place, "web")[0], 80)


def test_clients_of_a_published_port_that_are_refused_end_a_canary(swarm: Cluster) -> None:
    manager = swarm[0]
    begin(manager)
    outside = host_netns(swarm[2]), swarm[1].address, PORT
    wait_until(lambda: try_http_get(*outside).strip() == EVERYWHERE, "the first answer")

    until_aborted(manager, *outside)

    wait_until(
        lambda: not any("connections" in each.run("nft", "list", "tables") for each in swarm),
        "the end of counting",
    )

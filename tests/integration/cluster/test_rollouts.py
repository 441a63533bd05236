"""Canary and blue-green rollouts on three nodes, through the Docker CLI and `skep rollout`."""

from __future__ import annotations

import shlex
from collections import Counter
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
    rollout_state,
    update,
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
from tests.integration.cluster.webhook_receiver import run_receiver
from tests.manual import shell
from tests.manual.pages import example
from tests.support.waiting import wait_until

PORT = 8090
SERVER = (
    "busybox", "sh", "-c", "mkdir /w; echo $WORD > /w/index.html; exec httpd -f -p 80 -h /w",
)  # fmt: skip

START_GLOBAL_CANARY = """\
docker service create --name proxy --mode global -p mode=host,published=8082,target=80 \
    --label skep.rollout.strategy=canary --label skep.rollout.steps=10:pause,50:pause,100 web:1
docker service update -d --env-add WORD=new proxy
skep rollout status --until-paused proxy
"""
ADD_WEBHOOK = """\
cat token.txt ca.pem | docker secret create approver -
docker service update -d --label-add skep.rollout.webhook=https://ci.example.com/approve \
    --label-add skep.rollout.webhook.secret=approver \
    --label-add skep.rollout.max-failed-checks=2 proxy
"""


@pytest.fixture(autouse=True)
def _clean_up(swarm: Cluster) -> Iterator[None]:
    create_network(swarm[0], "front")
    yield
    remove_services(swarm)
    swarm[0].docker("network", "rm", "front")


def count_responses(netns: Path, address: str, port: int, number: int) -> Counter[str]:
    return Counter(try_http_get(netns, address, port).strip() for _ in range(number))


def create_web(manager: Host, *labels: str) -> None:
    """Create the service with these rollout labels, and wait for its four tasks."""
    label_flags = [word for label in labels for word in ("--label", f"skep.rollout.{label}")]
    create_service(
        manager, "web", "--replicas", "4", "--network", "front", "-p", f"{PORT}:80", *HEALTH_CHECK,
        *label_flags, "-e", "WORD=old", *SERVER,
    )  # fmt: skip
    wait_for_tasks(manager, "web", 4)


def test_canary_gets_its_share_and_abort_loses_no_request(swarm: Cluster) -> None:
    manager = swarm[0]
    create_web(manager, "strategy=canary", "steps=20:pause")
    mesh = host_netns(swarm[2]), swarm[1].address, PORT
    create_service(manager, "client", "--network", "front", "busybox", "sleep", "1000")
    netns = task_netns(swarm, wait_for_tasks(manager, "client", 1)[0])
    wait_until(lambda: try_http_get(*mesh).strip() == "old", "the first answer")

    with steady_load(*mesh, 20) as stats:
        update(manager, "new")
        wait_until(lambda: "paused" in rollout_state(manager), "the gate", 60)
        inside = count_responses(netns, resolve(netns, "web")[0], 80, 200)
        outside = count_responses(*mesh, 200)
        canary_only = count_responses(netns, resolve(netns, "web-canary")[0], 80, 5)
        manager.skep("rollout", "abort", "web")
        wait_for_tasks(manager, "web", 4)
        wait_until_converged(manager, "web")

    assert stats.lost == []
    for counts in (inside, outside):
        assert 15 < counts["new"] < 70, "about a fifth of 200, chosen at random"
        assert counts["new"] + counts["old"] == 200
    assert canary_only == {"new": 5}
    assert count_responses(*mesh, 20) == {"old": 20}


def test_blue_green_switch_and_rollback_lose_no_request(swarm: Cluster) -> None:
    manager = swarm[0]
    create_web(manager, "strategy=blue-green", "steps=0:pause,100")
    mesh = host_netns(swarm[2]), swarm[1].address, PORT
    create_service(manager, "client", "--network", "front", "busybox", "sleep", "1000")
    netns = task_netns(swarm, wait_for_tasks(manager, "client", 1)[0])
    wait_until(lambda: try_http_get(*mesh).strip() == "old", "the first answer")

    with steady_load(*mesh, 20) as stats:
        update(manager, "new")
        wait_until(lambda: "paused" in rollout_state(manager), "the whole new set", 60)
        before = count_responses(*mesh, 20)
        preview = count_responses(netns, resolve(netns, "web-preview")[0], 80, 5)
        manager.skep("rollout", "promote", "web")
        wait_until(lambda: try_http_get(*mesh).strip() == "new", "the switch")
        after_switch = count_responses(*mesh, 20)
        manager.docker("service", "rollback", "-d", "web")
        wait_until(lambda: try_http_get(*mesh).strip() == "old", "the way back")
        after_rollback = count_responses(*mesh, 20)
        wait_for_tasks(manager, "web", 4)
        wait_until_converged(manager, "web")

    assert stats.lost == []
    assert preview == {"new": 5}
    assert [before, after_switch, after_rollback] == [{"old": 20}, {"new": 20}, {"old": 20}]


def test_frozen_node_serves_old_tasks_and_switches_when_it_resumes(
    swarm: Cluster,
) -> None:
    manager = swarm[0]
    create_web(manager, "strategy=blue-green", "steps=0:pause,100")
    mesh = host_netns(swarm[2]), swarm[1].address, PORT
    wait_until(lambda: try_http_get(*mesh).strip() == "old", "the first answer")

    with steady_load(*mesh, 20) as stats:
        update(manager, "new")
        wait_until(lambda: "paused" in rollout_state(manager), "the whole new set", 60)
        swarm[1].freeze()
        try:
            manager.skep("rollout", "promote", "web")
            wait_until(lambda: "baking" in rollout_state(manager), "the switch")
            while_frozen = count_responses(*mesh, 20)
        finally:
            swarm[1].thaw()
        wait_until(lambda: try_http_get(*mesh).strip() == "new", "the node to follow")

    assert stats.lost == []
    assert while_frozen == {"old": 20}


def test_global_service_is_rolled_out_node_by_node_with_checks_and_notifications(
    swarm: Cluster,
) -> None:
    manager, home = swarm[0], shell.home(swarm[0])
    first_version = f"--stop-grace-period 0s -e WORD=old {shlex.join(SERVER)}"

    def wait_for_responses(*expected: str) -> None:
        def responses() -> tuple[str, ...]:
            return tuple(try_http_get(host_netns(swarm[2]), h.address, 8082).strip() for h in swarm)

        wait_until(lambda: responses() == expected, f"the nodes to answer {expected}", 60)

    with run_receiver(manager, home) as receiver:
        (home / "token.txt").write_text("s3cret\n")
        ca_pem = (home / "ca.pem").read_text()
        (home / "webhook-address.txt").write_text(f"{receiver.address}/chat\n{ca_pem}")
        shell.run(manager, example("rollouts.md", "notify"))
        try:
            shell.run(manager, START_GLOBAL_CANARY.replace("web:1", first_version))
            wait_for_responses("new", "old", "old")

            shell.run(manager, ADD_WEBHOOK.replace("https://ci.example.com", receiver.address))
            wait_until(lambda: receiver.requests("/approve"), "the webhook's first call")
            manager.skep("rollout", "promote", "proxy")
            manager.skep("rollout", "status", "--until-paused", "proxy")
            wait_for_responses("new", "new", "old")
            manager.skep("rollout", "abort", "proxy")
            wait_for_responses("old", "old", "old")
            wait_until(lambda: len(receiver.requests("/chat")) == 5, "the last notification")
        finally:
            manager.skep("cluster", "label", "skep.rollout.notify.secret=")

    assert {call.authorization for call in receiver.requests("/approve")} == {"Bearer s3cret"}
    assert [(call.body["State"], call.body["Share"]) for call in receiver.requests("/chat")] == [
        ("starting", 0), ("paused", 10), ("starting", 10), ("paused", 50), ("aborted", 0),
    ]  # fmt: skip

"""Canaries and blue-green switches on three nodes, by the docker command and `skep rollout`."""

from __future__ import annotations

import shlex
from collections import Counter
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.integration.cluster.host import Host
from tests.integration.cluster.hosts import Cluster
from tests.integration.cluster.services import create_service, remove_services, wait_for_tasks
from tests.integration.cluster.steady_client import steady_load
from tests.integration.cluster.test_overlay import (
    create_network,
    host_netns,
    resolve,
    sandbox,
    try_http_get,
)
from tests.integration.cluster.webhook_receiver import run_receiver
from tests.integration.node.node import wait_until
from tests.manual import shell
from tests.manual.pages import example

PORT = 8090
ANSWER = (
    "busybox", "sh", "-c", "mkdir /w; echo $WORD > /w/index.html; exec httpd -f -p 80 -h /w",
)  # fmt: skip
HEALTH = (
    "--health-cmd", "wget -q -O /dev/null http://127.0.0.1/", "--health-interval", "5m",
    "--health-start-interval", "100ms", "--health-start-period", "30s",
)  # fmt: skip


@pytest.fixture(autouse=True)
def _empty_again(swarm: Cluster) -> Iterator[None]:
    create_network(swarm[0], "front")
    yield
    remove_services(swarm)
    swarm[0].docker("network", "rm", "front")


def counts(place: Path, address: str, port: int, number: int) -> Counter[str]:
    return Counter(try_http_get(place, address, port).strip() for _ in range(number))


def state(manager: Host) -> str:
    return manager.skep("rollout", "status", "web").partition(";")[0]


def begin(manager: Host, *labels: str) -> None:
    """Run four old tasks, then ask for new ones."""
    named = [word for label in labels for word in ("--label", f"skep.rollout.{label}")]
    create_service(
        manager, "web", "--replicas", "4", "--network", "front", "-p", f"{PORT}:80", *HEALTH,
        *named, "-e", "WORD=old", *ANSWER,
    )  # fmt: skip
    wait_for_tasks(manager, "web", 4)


def update(manager: Host, word: str) -> None:
    manager.docker("service", "update", "-d", "--env-add", f"WORD={word}", "web")


def test_a_canary_gets_its_share_and_its_abort_loses_no_request(swarm: Cluster) -> None:
    manager = swarm[0]
    begin(manager, "strategy=canary", "steps=20:pause")
    mesh = host_netns(swarm[2]), swarm[1].address, PORT
    create_service(manager, "client", "--network", "front", "busybox", "sleep", "1000")
    place = sandbox(swarm, wait_for_tasks(manager, "client", 1)[0])
    wait_until(lambda: try_http_get(*mesh).strip() == "old", "the first answer")

    with steady_load(*mesh, 20) as account:
        update(manager, "new")
        wait_until(lambda: "paused" in state(manager), "the gate", 60)
        inside = counts(place, resolve(place, "web")[0], 80, 200)
        outside = counts(*mesh, 200)
        alone = counts(place, resolve(place, "web-canary")[0], 80, 5)
        manager.skep("rollout", "abort", "web")
        wait_until(lambda: len(wait_for_tasks(manager, "web", 4)) == 4, "the old tasks alone")

    assert account.lost == []
    for found in (inside, outside):
        assert 15 < found["new"] < 70, "a fifth of 200, by chance"
        assert 200 == found["new"] + found["old"]
    assert {"new": 5} == alone
    assert {"old": 20} == counts(*mesh, 20)


def test_a_blue_green_switch_and_its_way_back_lose_no_request(swarm: Cluster) -> None:
    manager = swarm[0]
    begin(manager, "strategy=blue-green", "steps=0:pause,100")
    mesh = host_netns(swarm[2]), swarm[1].address, PORT
    create_service(manager, "client", "--network", "front", "busybox", "sleep", "1000")
    place = sandbox(swarm, wait_for_tasks(manager, "client", 1)[0])
    wait_until(lambda: try_http_get(*mesh).strip() == "old", "the first answer")

    with steady_load(*mesh, 20) as account:
        update(manager, "new")
        wait_until(lambda: "paused" in state(manager), "the whole new set", 60)
        before = counts(*mesh, 20)
        preview = counts(place, resolve(place, "web-preview")[0], 80, 5)
        manager.skep("rollout", "promote", "web")
        wait_until(lambda: try_http_get(*mesh).strip() == "new", "the switch")
        switched = counts(*mesh, 20)
        manager.docker("service", "rollback", "-d", "web")
        wait_until(lambda: try_http_get(*mesh).strip() == "old", "the way back")
        back = counts(*mesh, 20)
        wait_until(lambda: len(wait_for_tasks(manager, "web", 4)) == 4, "the old tasks alone")

    assert account.lost == []
    assert {"new": 5} == preview
    assert [{"old": 20}, {"new": 20}, {"old": 20}] == [before, switched, back]


def test_a_node_that_misses_a_switch_goes_on_with_the_old_tasks_and_follows_later(
    swarm: Cluster,
) -> None:
    manager = swarm[0]
    begin(manager, "strategy=blue-green", "steps=0:pause,100")
    mesh = host_netns(swarm[2]), swarm[1].address, PORT
    wait_until(lambda: try_http_get(*mesh).strip() == "old", "the first answer")

    with steady_load(*mesh, 20) as account:
        update(manager, "new")
        wait_until(lambda: "paused" in state(manager), "the whole new set", 60)
        swarm[1].freeze()
        try:
            manager.skep("rollout", "promote", "web")
            wait_until(lambda: "baking" in state(manager), "the switch")
            meanwhile = counts(*mesh, 20)
        finally:
            swarm[1].thaw()
        wait_until(lambda: try_http_get(*mesh).strip() == "new", "the node to follow")

    assert account.lost == []
    assert {"old": 20} == meanwhile


def test_global_service_is_rolled_out_node_by_node_with_checks_and_notifications(
    swarm: Cluster,
) -> None:
    manager, home = swarm[0], shell.home(swarm[0])
    first_version = f"--stop-grace-period 0s -e WORD=old {shlex.join(ANSWER)}"
    changes = {"web:1": first_version, "--image web:2": "--env-add WORD=new", "50:5m": "50:pause"}

    def until_answers(*expected: str) -> None:
        def answers() -> tuple[str, ...]:
            return tuple(try_http_get(host_netns(swarm[2]), h.address, 8082).strip() for h in swarm)

        wait_until(lambda: answers() == expected, f"the nodes to answer {expected}", 60)

    with run_receiver(manager, home) as receiver:
        (home / "token.txt").write_text("s3cret\n")
        authority = (home / "ca.pem").read_text()
        (home / "webhook-address.txt").write_text(f"{receiver.address}/chat\n{authority}")
        shell.run(manager, example("rollouts.md", "notify"))
        try:
            shell.run(manager, example("rollouts.md", "global", changes))
            until_answers("new", "old", "old")

            names = {"https://ci.example.com": receiver.address, "=2 web": "=2 proxy"}
            shell.run(manager, example("rollouts.md", "credentials", names))
            wait_until(lambda: receiver.requests("/approve"), "the webhook's first call")
            manager.skep("rollout", "promote", "proxy")
            manager.skep("rollout", "status", "--until-paused", "proxy")
            until_answers("new", "new", "old")
            manager.skep("rollout", "abort", "proxy")
            until_answers("old", "old", "old")
            wait_until(lambda: len(receiver.requests("/chat")) == 5, "the last notification")
        finally:
            manager.skep("cluster", "label", "skep.rollout.notify.secret=")

    assert {call.authorization for call in receiver.requests("/approve")} == {"Bearer s3cret"}
    assert [(call.body["State"], call.body["Share"]) for call in receiver.requests("/chat")] == [
        ("starting", 0), ("paused", 10), ("starting", 10), ("paused", 50), ("aborted", 0),
    ]  # fmt: skip

"""A release fails as a whole, during its canary and after its deploy, as in stacks.md."""

from __future__ import annotations

import re
from collections.abc import Iterator

import pytest

from tests.integration.cluster.docker_cli import needs_docker_cli
from tests.integration.cluster.gateway import host_netns
from tests.integration.cluster.host import Host
from tests.integration.cluster.hosts import Cluster
from tests.integration.cluster.services import running_tasks
from tests.integration.cluster.steady_client import steady_load
from tests.integration.node.images import (
    ImageFile,
    ImageSpec,
    busybox_layer,
    docker_archive,
    make_layer,
)
from tests.manual import shell
from tests.manual.pages import example
from tests.support.waiting import wait_until

pytestmark = [needs_docker_cli(25), pytest.mark.timeout(600)]

# The worker of version 2 crashes once it has outlived its monitor period. The others wait for a
# file, and so do the server's errors.
WORKER_SCRIPT = b"""#!/bin/sh
if [ $VERSION = 2 ]; then sleep 2; echo "KeyError: 'price'" >&2; exit 1; fi
while [ ! -e /leak ]; do sleep 0.1; done
echo "loading all orders"
exec tail /dev/zero
"""
RESPONSE_SCRIPT = rb"""#!/bin/sh
read -r _ path _
while read -r line && [ ${#line} -gt 1 ]; do :; done
status="200 OK"
if [ -e /broken ]; then status="500 Broken"; echo "no such column" >&2; fi
if [ -e /locked ]; then sleep 20; fi
case $path in /broken | /locked) touch "$path" ;; esac
printf "HTTP/1.0 $status\r\nContent-Length: 1\r\n\r\n$VERSION"
"""
QUICK = """[work]
    deploy:
      update_config: {monitor: 300ms}
      rollback_config: {monitor: 300ms}
      restart_policy: {delay: 1s}
      resources: {limits: {memory: 16M}}"""
# It breaks the running server.
MIGRATION = """
services:
  migrate:
    image: shop:1
    command: [wget, -qO-, "http://web/${DAMAGE}"]
    deploy: {mode: replicated-job}
"""
SHORT_CANARY = {"25:5m": "25:1s", "bake: 1m": "bake: 1s, min-requests: 0"}
DEPLOY = "skep stack deploy --resolve-image never -c release.yml"


@pytest.fixture(scope="module", autouse=True)
def _images(swarm: Cluster) -> None:
    scripts = [ImageFile("bin/work", WORKER_SCRIPT), ImageFile("answer", RESPONSE_SCRIPT)]
    layers = [busybox_layer(), make_layer(scripts)]
    config = {"Cmd": ["nc", "-ll", "-p", "80", "-e", "/answer"], "StopSignal": "SIGKILL"}
    archive = docker_archive(
        [
            ImageSpec([f"shop:{name}"], layers, {**config, "Env": ["PATH=/bin", f"VERSION={name}"]})
            for name in "123"
        ]
    )
    for host in swarm:
        host.docker("load", stdin=archive)


@pytest.fixture
def manager(swarm: Cluster) -> Iterator[Host]:
    """Provide a manager on which version 1 is deployed."""
    write_stack(swarm[0], {})
    shell.run(swarm[0], f"VERSION=1 {DEPLOY} shop")
    yield swarm[0]
    swarm[0].docker("stack", "rm", "shop")
    wait_until(lambda: not swarm[0].get("/tasks"), "the end of the tasks", 60)


def write_stack(manager: Host, changes: dict[str, str]) -> None:
    text = example("stacks.md", "release.yml", {"[work]": QUICK, **changes})
    (shell.home(manager) / "release.yml").write_text(text)


def wait_for_version(manager: Host, version: str) -> None:
    def list_images() -> list[str]:
        tasks = [*running_tasks(manager, "shop_web"), *running_tasks(manager, "shop_worker")]
        return [task["Spec"]["ContainerSpec"]["Image"].partition("@")[0] for task in tasks]

    wait_until(lambda: list_images() == [f"shop:{version}"] * 2, f"version {version}", 60)


def count_requests(manager: Host) -> int:
    services = manager.get("/cluster/stats/services")["Items"]
    return sum(service["Traffic"]["Requests"] for service in services if service.get("Traffic"))


def list_problems(manager: Host) -> dict[str, str]:
    status = manager.get("/cluster/overview")
    return {problem["Reason"]: problem["Message"] for problem in status["Problems"]}


def test_crashing_worker_aborts_the_canary(manager: Host) -> None:
    output = shell.run(manager, f"VERSION=2 {DEPLOY} shop", exit_code=1)

    assert "rolled back: service shop_worker: its tasks keep failing" in output
    assert "    | KeyError: 'price'\n" in output
    assert "shop_worker" in shell.run(manager, "skep rollout status --watch shop_web", exit_code=1)
    wait_for_version(manager, "1")


def test_worker_that_leaks_after_the_promotion_rolls_the_stack_back(manager: Host) -> None:
    write_stack(manager, SHORT_CANARY)
    deploy, wait = f"VERSION=3 {DEPLOY} shop", "skep stack status --until-stable shop"

    assert "It is watched until" in shell.run(manager, deploy)
    assert "(watched until " in shell.run(manager, "skep stack history --wide shop")
    shell.run(manager, "skep exec shop_worker touch /leak || true")
    output = shell.run(manager, wait, exit_code=1)

    assert "after its deploy: service shop_worker: a task failed" in output
    assert ("out of memory" in output, "    | loading all orders\n" in output) == (True, True)
    assert "out of memory" in list_problems(manager)["deploy-rolled-back"]
    wait_for_version(manager, "1")


def test_errors_after_a_deploy_without_a_canary_roll_the_stack_back(manager: Host) -> None:
    with steady_load(host_netns(manager), manager.address, 8080, rate=20):
        shell.run(manager, f"VERSION=3 {DEPLOY} --skip-canary shop")
        shell.run(manager, "skep exec shop_web touch /broken")

        output = shell.run(manager, "skep stack status --until-stable shop", exit_code=1)

    assert "after its deploy: service shop_web: " in output
    assert re.search(r"    \| no such column \(\d+ times\)\n", output)
    wait_for_version(manager, "1")


@pytest.mark.parametrize("damage", ["broken", "locked"])
def test_migration_that_breaks_an_unchanged_server_fails_the_deploy(manager: Host, damage) -> None:
    write_stack(manager, {"auto-rollback: 10m": ""})
    (shell.home(manager) / "migration.yml").write_text(MIGRATION)

    with steady_load(host_netns(manager), manager.address, 8080, rate=20):
        # A report has about 100 requests, and the leader judges it before the next one arrives.
        wait_until(lambda: count_requests(manager) > 150, "a second report of requests", 60)
        deploy = f"VERSION=1 DAMAGE={damage} {DEPLOY} -c migration.yml shop"
        output = shell.run(manager, deploy, 1, timeout_s=200)

    assert "Requests to shop_web are failing" in output


def test_fix_that_fails_too_is_neither_rolled_back_nor_passed(manager: Host) -> None:
    write_stack(manager, {"auto-rollback: 10m": "auto-rollback: 30s"})
    with steady_load(host_netns(manager), manager.address, 8080, rate=20):
        shell.run(manager, "skep exec shop_web touch /broken")
        wait_until(lambda: "error-rate" in list_problems(manager), "the finding", 90)
        shell.run(manager, f"VERSION=3 {DEPLOY} --skip-canary shop")
        shell.run(manager, "skep exec shop_web touch /broken")

        output = shell.run(manager, "skep stack status --until-stable shop", exit_code=1)

    assert "service shop_web is failing, perhaps not because of this release" in output
    wait_for_version(manager, "3")

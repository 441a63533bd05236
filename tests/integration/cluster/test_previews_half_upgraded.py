"""Environments while a cluster of release 0.4.0 is upgraded, one node at a time.

The tests run in order, and each continues the upgrade.
"""

from functools import partial

import pytest

from tests.integration.cluster.hosts import hosts_on_a_lan
from tests.integration.cluster.projects import list_volumes, write
from tests.integration.cluster.releases import UpgradableHost, cache_release
from tests.integration.cluster.services import load_busybox, wait_for_tasks
from tests.integration.cluster.swarm import create_swarm, wait_until_settled
from tests.manual import shell

pytestmark = pytest.mark.timeout(600)

COMPOSE = """
name: shop
services:
  web:
    image: busybox
    command: sleep 1d
    stop_signal: KILL
    volumes: ["rows:/data"]
    deploy:
      placement: {constraints: ["node.role == ${ROLE:-worker}"]}
      update_config: {monitor: 1s}
volumes:
  rows:
"""
ENVIRONMENTS = """
x-skep:
  environments:
    production: {stack: shop, overlay: production.yaml}
    "pr-*": {ttl: 3d}
"""
PRODUCTION = "services: {web: {secrets: [key]}}\nsecrets: {key: {sealed: key.sealed}}"
SEAL = "printf sesame | skep secret seal --env production key"
COPY = "ROLE=manager skep deploy --env pr-2 --data-from production --clean-with none"


@pytest.fixture(scope="module")
def hosts():
    """Provide a manager and a worker of 0.4.0. The worker has production's data."""
    with hosts_on_a_lan(2, partial(UpgradableHost, program=cache_release("0.4.0"))) as hosts:
        create_swarm(hosts, managers=1, heartbeat="10s")
        load_busybox(hosts)
        manager, worker = hosts
        write(manager, {"compose.yaml": COMPOSE})
        shell.run(manager, "skep stack deploy")
        run_in_production(worker, "echo order >/data/rows")
        write(manager, {"compose.yaml": COMPOSE + ENVIRONMENTS, "production.yaml": PRODUCTION})
        yield hosts


def run_in_production(worker, script):
    container = worker.docker("ps", "-qf", "name=shop_web").stdout.strip()
    return worker.docker("exec", container, "sh", "-c", script).stdout


def upgrade(hosts, host):
    host.change_release(None)
    wait_until_settled(hosts, 1)
    wait_for_tasks(hosts[0], "shop_web", 1)


def assert_refused(hosts, command):
    """Check that a command names the release that it needs, and leaves nothing behind."""
    assert "0.5.0" in shell.run(hosts[0], command, exit_code=1)
    assert [stack["Name"] for stack in hosts[0].get("/stacks")] == ["shop"]
    assert list_volumes(*hosts) == {"shop_rows"}


@pytest.mark.parametrize("command", ["skep deploy --env pr-1", COPY, SEAL])
def test_old_manager_refuses_with_the_reason(hosts, command):
    assert_refused(hosts, command)


def test_sealed_secret_reaches_the_old_worker_and_production_keeps_its_data(hosts):
    manager, worker = hosts
    upgrade(hosts, manager)

    shell.run(manager, f"{SEAL}\nskep deploy --env production")

    assert run_in_production(worker, "cat /data/rows /run/secrets/key") == "order\nsesame"


def test_copy_from_the_old_worker_is_refused(hosts):
    assert_refused(hosts, COPY)


def test_preview_that_fits_only_the_old_worker_fails_with_the_reason(hosts):
    output = shell.run(hosts[0], "skep deploy --env pr-1", exit_code=1)

    assert "too new for the Skep version of 1 node" in output
    assert list_volumes(*hosts) == {"shop_rows"}


def test_preview_comes_and_goes_beside_the_old_worker(hosts):
    shell.run(hosts[0], "ROLE=manager skep deploy --env pr-3")
    assert list_volumes(*hosts) == {"shop_rows", "shop-pr-3_rows"}

    shell.run(hosts[0], "skep stack rm --env pr-3")

    assert list_volumes(*hosts) == {"shop_rows"}


def test_upgraded_worker_gives_a_copy_of_the_old_releases_volume(hosts):
    manager, worker = hosts
    upgrade(hosts, worker)

    shell.run(manager, COPY)

    assert shell.run(manager, "skep exec --environment pr-2 web cat /data/rows") == "order\n"

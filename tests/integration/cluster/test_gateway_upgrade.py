"""A stack behind the gateway, in a cluster with a worker of release 0.2."""

from contextlib import closing

import pytest

from tests.integration.cluster.gateway import (
    VERSIONS,
    Connection,
    get,
    host_netns,
    load_web,
    needs_haproxy,
    steady_requests,
    wait_until_routed,
)
from tests.integration.cluster.hosts import hosts_on_a_lan
from tests.integration.cluster.releases import (
    UpgradableHost,
    cache_release,
)
from tests.integration.cluster.services import wait_for_tasks
from tests.integration.cluster.swarm import create_swarm, wait_for_node_state
from tests.manual import shell
from tests.support.waiting import wait_until

pytestmark = [needs_haproxy, pytest.mark.soak, pytest.mark.timeout(900)]

STACK = """
services:
  web:
    image: web:${TAG}
    ports: ["8080:80"]
    secrets: [token]
    deploy:
      replicas: 3
      labels:
        - skep.http.port=80
        - skep.http.host=shop.test
        - skep.rollout.strategy=canary
        - skep.rollout.steps=25:pause,100
secrets:
  token: {external: true}
"""
SHOP = {"Host": "shop.test"}


def deploy(manager, tag):
    return shell.run(manager, f"TAG={tag} docker stack deploy -d -c stack.yml shop")


def rollout_state(manager):
    return manager.get("/services/shop_web/rollout")["State"]


def test_old_worker_balances_by_connection_until_it_is_upgraded():
    with hosts_on_a_lan(3, UpgradableHost) as hosts:
        manager, new, old = hosts
        old.program = cache_release("0.2.0")
        create_swarm(hosts, managers=1, heartbeat="5s")
        load_web(hosts, {**VERSIONS, "hang": {"DELAY_MS": "600000"}})
        manager.docker("secret", "create", "token", "-", stdin=b"first")
        (shell.home(manager) / "stack.yml").write_text(STACK)
        netns = host_netns(manager)
        deploy(manager, "1")
        wait_for_tasks(manager, "shop_web", 3)
        wait_until_routed(netns, new.address, 80, "1", SHOP)
        wait_until_routed(netns, new.address, 8080, "1")
        assert "x-forwarded-for" not in get(netns, old.address, 8080).echo["headers"]

        assert old.hostname in deploy(manager, "hang")
        wait_until(lambda: rollout_state(manager) == "paused", "the gate", 60)
        with closing(Connection(netns, new.address, 80, timeout_s=0.5)) as impatient:
            wait_until(
                lambda: impatient.count(4, headers=SHOP) and rollout_state(manager) == "aborted",
                "the abort of a version that hangs",
                60,
            )

        with steady_requests(Connection(netns, new.address, 80), headers=SHOP) as tally:
            deploy(manager, "2")
            wait_until(lambda: rollout_state(manager) == "paused", "the gate", 60)
            shell.run(manager, "echo second | skep secret rotate --detach token -")
            old.change_release(None)
            wait_for_node_state(manager, old, "Ready")
            wait_until_routed(netns, old.address, 80, "2", SHOP)
            with closing(Connection(netns, old.address, 8080)) as connection:
                wait_until(
                    lambda: 23 <= connection.count(200).percent("2") <= 27, "the exact share", 60
                )
            shell.run(manager, "docker service rollback -q shop_web")
        assert tally.failures == []

        shell.run(manager, "docker stack rm shop")
        for host in hosts:
            wait_until(
                lambda host=host: "gateway" not in host.run("nft", "list", "tables"), "the end", 90
            )


def test_name_on_a_second_port_waits_for_the_upgrade_of_a_node_of_0_3_0():
    with hosts_on_a_lan(2, UpgradableHost) as hosts:
        manager, old = hosts
        old.program = cache_release("0.3.0")
        create_swarm(hosts, managers=1, heartbeat="5s")
        load_web(hosts)
        netns = host_netns(manager)
        manager.skep("cluster", "label", "skep.gateway.default-host=shop.test")
        create = "docker service create -q --name web --label skep.http.port=80,81"
        warning = shell.run(manager, f"{create} --label skep.http.host=shop.test web:1")
        assert f"{old.hostname} balances only the first port" in warning
        wait_until_routed(netns, old.address, 80, "1", SHOP)
        assert "ignores the swarm's labels" in shell.run(manager, "skep gateway status", 1)
        update = "docker service update -d --label-add skep.http.host=shop.test,shop.test:81/ui web"
        assert f"{old.hostname} cannot send a host name" in shell.run(manager, update, 1)

        old.change_release(None)
        wait_until_routed(netns, old.address, 80, "1", {"Host": "unknown.test"})
        shell.run(manager, update)

        wait_until(lambda: get(netns, old.address, 80, "/ui", SHOP).echo["port"] == 81, "port 81")
        assert get(netns, old.address, 80, "/", SHOP).echo["port"] == 80

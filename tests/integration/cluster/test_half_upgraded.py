"""Traffic and `skep status` in a cluster whose nodes run release 0.3.0 and this one.

Release 0.3.0 starts all containers. The tests run in order, and each continues the upgrade.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from functools import partial
from pathlib import Path

import msgspec
import pytest

from skep.api.formats import CLUSTER_SCHEMA
from skep.api.types.monitoring.overview import Overview
from tests.integration.cluster.gateway import (
    Connection,
    container_netns,
    host_netns,
    load_web,
    needs_haproxy,
    steady_requests,
    virtual_address,
    wait_until_routed,
)
from tests.integration.cluster.hosts import hosts_on_a_lan
from tests.integration.cluster.releases import UpgradableHost, cache_release
from tests.integration.cluster.services import container_ids, load_busybox, wait_for_tasks
from tests.integration.cluster.swarm import create_swarm, wait_for_node_state, wait_until_settled
from tests.integration.cluster.task_networks import (
    resolve,
    steady_lookups,
    wait_for_more,
    wait_for_more_responses,
)
from tests.manual import shell
from tests.support.waiting import wait_until

pytestmark = [needs_haproxy, pytest.mark.timeout(600)]

Hosts = list[UpgradableHost]
PORTS = {"web": 8080, "plain": 8081}  # only `web` has the gateway
WORKERS = 3


@pytest.fixture(scope="module")
def hosts() -> Iterator[Hosts]:
    """Provide a manager and three workers, each worker with a client and a task of each service."""
    release = cache_release("0.3.0")
    with hosts_on_a_lan(1 + WORKERS, partial(UpgradableHost, program=release)) as hosts:
        create_swarm(hosts, managers=1, heartbeat="10s")
        load_web(hosts, {"1": {}})
        load_busybox(hosts)
        manager, *workers = hosts
        manager.docker("network", "create", "-d", "overlay", "--attachable", "front")
        for name, port in PORTS.items():
            manager.docker(
                "service", "create", "-d", f"--name={name}", "--mode=global", "--network=front",
                "--constraint=node.role==worker", f"--publish={port}:80", "--no-resolve-image",
                *(["--label=skep.http.port=80"] if name == "web" else []), "web:1",
            )  # fmt: skip
        for worker in workers:
            worker.docker("run", "-d", "--name=client", "--network=front", "busybox", "sleep", "1d")
        wait_until_whole(hosts)
        yield list(hosts)


def client_of(host: UpgradableHost) -> Path:
    return container_netns(host, "client")


def wait_until_whole(hosts: Hosts) -> None:
    manager, *workers = hosts
    wait_until_settled(hosts, 1)
    for name in PORTS:
        wait_for_tasks(manager, name, WORKERS)
    for client in map(client_of, workers):
        wait_for_addresses(client, WORKERS)
        wait_until_routed(client, virtual_address(manager, "web", "front"), 80, "1")


def wait_for_addresses(client: Path, count: int) -> None:
    wait_until(
        lambda: {len(resolve(client, f"tasks.{name}")) for name in PORTS} == {count},
        f"{count} addresses of each service",
        60,
    )


def list_reasons(manager: UpgradableHost) -> set[str]:
    overview = msgspec.convert(manager.get("/cluster/overview"), Overview)
    return {problem.Reason for problem in overview.Problems} - {"mixed-versions"}


@contextmanager
def no_failed_request(hosts: Hosts) -> Iterator[None]:
    """Call both services from each client, and at each node's published ports."""
    manager, *workers = hosts
    connections = [
        Connection(client_of(worker), virtual_address(manager, name, "front"), 80)
        for worker in workers
        for name in PORTS
    ]
    connections += [
        Connection(host_netns(hosts[index - 1]), host.address, port)
        for index, host in enumerate(hosts)
        for port in PORTS.values()
    ]
    with ExitStack() as stack:
        tallies = [
            stack.enter_context(steady_requests(connection, "/", {"Connection": "close"}, 0.1))
            for connection in connections
        ]
        wait_for_more_responses(tallies)
        yield
        wait_for_more_responses(tallies)
    assert [tally.failures for tally in tallies] == [[]] * len(tallies)


def upgrade(hosts: Hosts, *chosen: UpgradableHost) -> None:
    before = container_ids(hosts)
    with no_failed_request(hosts):
        for host in chosen:
            host.change_release(None)
            wait_until_whole(hosts)
    assert container_ids(hosts) == before


def assert_healthy(hosts: Hosts) -> None:
    """Let the doctors send their packets, and check that nothing is reported afterwards."""
    for host in hosts:
        assert shell.run(host, "skep doctor 2>&1").strip() == "This node has no known faults."
    assert list_reasons(hosts[0]) == set()
    shell.run(hosts[0], "skep status")


def assert_survives_power_cut(hosts: Hosts, victim: UpgradableHost) -> None:
    manager, *workers = hosts
    clients = [client_of(worker) for worker in workers if worker is not victim]
    addresses = [virtual_address(manager, name, "front") for name in PORTS]

    victim.network.unplug(victim.number)
    try:
        for client in clients:
            wait_for_addresses(client, WORKERS - 1)
        for client in clients:
            for address in addresses:
                with closing(Connection(client, address, 80)) as connection:
                    assert connection.count(10, "/", {"Connection": "close"}).failures == []
        wait_for_node_state(manager, victim, "Down")
        assert "node-down" in list_reasons(manager)
    finally:
        victim.network.plug(victim.number)

    wait_until_whole(hosts)
    wait_until(lambda: not list_reasons(manager), "the findings to end", 60)


def test_new_workers_under_an_old_leader(hosts: Hosts) -> None:
    upgrade(hosts, hosts[1], hosts[2])

    assert_healthy(hosts)


def test_old_containers_resolve_names_while_the_new_daemon_is_killed(hosts: Hosts) -> None:
    worker = hosts[1]

    with no_failed_request(hosts), steady_lookups(client_of(worker)) as results:
        wait_for_more(results)
        worker.crash()
        wait_for_more(results)
        worker.start()
        wait_until_whole(hosts)
        wait_for_more(results)

    assert set(results) == {(1, WORKERS)}


def test_power_cut_under_an_old_leader(hosts: Hosts) -> None:
    assert_survives_power_cut(hosts, hosts[2])


def test_old_worker_under_a_new_leader(hosts: Hosts) -> None:
    manager = hosts[0]

    upgrade(hosts, manager)

    wait_until(lambda: manager.get("/cluster/status")["Schema"] == CLUSTER_SCHEMA, "the schema")
    assert_healthy(hosts)


def test_only_new_gateways_repeat_requests_and_only_at_the_new_level(hosts: Hosts) -> None:
    def list_repeating_hosts() -> list[UpgradableHost]:
        return [
            host
            for host in hosts
            if any(
                ".repeatable~" in path.read_text()
                for path in host.root.glob("exec/gateway/**/slots/*.cfg")
            )
        ]

    assert list_repeating_hosts() == []

    with no_failed_request(hosts):
        hosts[0].skep("compatibility", "set", "0.4.0")
        wait_until(lambda: list_repeating_hosts() == hosts[:3], "retries at the new nodes")
        hosts[0].docker("service", "update", "-d", "--label-add=skep.http.retry=never", "web")
        wait_until(lambda: not list_repeating_hosts(), "the retries to end")


@pytest.mark.parametrize("victim", [2, 3], ids=["new worker", "old worker"])
def test_power_cut_under_a_new_leader(hosts: Hosts, victim: int) -> None:
    assert_survives_power_cut(hosts, hosts[victim])

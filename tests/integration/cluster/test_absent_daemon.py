"""Requests continue while a node's daemon is away, and when it returns."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import ExitStack, contextmanager

import pytest

from tests.integration.cluster.cpu_weight import prioritize_containers
from tests.integration.cluster.gateway import host_netns
from tests.integration.cluster.host import Host
from tests.integration.cluster.hosts import Cluster
from tests.integration.cluster.services import (
    create_service,
    remove_services,
    running_tasks,
    tasks,
    wait_for_tasks,
)
from tests.integration.cluster.steady_client import steady_load
from tests.integration.cluster.swarm import (
    leader_of,
    output_or_error,
    wait_for_managers,
    wait_for_node_state,
)
from tests.integration.cluster.task_networks import HOSTNAME_SERVER, create_network, try_http_get
from tests.support.waiting import wait_until

HOSTS = 3
MANAGERS = 3
HEARTBEAT = "2s"
NEEDS_NEW_SWARM = True

_STATEFUL = ("--label", "skep.stateful=true", "--mount", "src=rows,dst=/rows")
# Answers only if the address in DB does.
_FRONTEND = (
    "busybox", "sh", "-c",
    "mkdir -p /www/cgi-bin && cd /www/cgi-bin && "
    "printf '#!/bin/sh\\ntimeout 5 wget -qO /dev/null http://$DB/ && echo && echo ok' "
    "> index.cgi && chmod +x index.cgi && exec httpd -f -p 80 -h /www",
)  # fmt: skip


@pytest.fixture(autouse=True)
def _clean_up(swarm: Cluster) -> Iterator[None]:
    yield
    for host in swarm:
        host.revive()
    wait_for_managers(swarm[0], MANAGERS)
    remove_services(swarm)
    swarm[0].skep("claim", "release", "db.1", check=False)


@contextmanager
def only_on(swarm: Cluster, chosen: Host) -> Iterator[None]:
    """Let only one node take new tasks during the block."""
    others = [host.hostname for host in swarm if host is not chosen]
    for name in others:
        chosen.docker("node", "update", "--availability", "pause", name)
    yield
    for name in others:
        chosen.docker("node", "update", "--availability", "active", name)


@contextmanager
def no_request_fails(swarm: Cluster, *ports: int) -> Iterator[None]:
    """Send requests to these ports of every node during the block."""
    ends = [(host_netns(host), host.address, port) for host in swarm for port in ports]
    wait_until(lambda: all(try_http_get(*end) for end in ends), "all published ports")
    prioritize_containers(swarm)
    with ExitStack() as stack:
        loads = {end[1:]: stack.enter_context(steady_load(*end, 5)) for end in ends}
        yield
    assert {end: stats.lost for end, stats in loads.items() if stats.lost} == {}


def test_leaders_daemon_is_away_until_its_tasks_are_replaced(swarm: Cluster) -> None:
    absent = leader_of(swarm)
    manager = next(host for host in swarm if host is not absent)
    with only_on(swarm, absent):
        create_service(manager, "web", "-p", "8080:80", *HOSTNAME_SERVER)
        create_service(manager, "db", *_STATEFUL, "-p", "8081:80", *HOSTNAME_SERVER)
        (old,), (db,) = wait_for_tasks(manager, "web", 1), wait_for_tasks(manager, "db", 1)

    with no_request_fails(swarm, 8080, 8081):
        absent.crash()
        wait_for_election(manager)
        wait_for_node_state(manager, absent, "Down")
        wait_until(lambda: tasks(manager, "web")[-1]["DesiredState"] == "shutdown", "a new task")
        assert "that run there still get traffic" in manager.skep("status", check=False)
        assert "waits for the volume" in manager.docker("service", "ps", "--no-trunc", "db").stdout
        absent.start()
        wait_until(lambda: tasks(manager, "web")[-1]["Status"]["State"] == "shutdown", "its stop")
        wait_until(lambda: len(tasks(manager, "db")) == 1, "the removal of db's replacement")

    assert [task["NodeID"] != old["NodeID"] for task in running_tasks(manager, "web")] == [True]
    assert [task["ID"] for task in running_tasks(manager, "db")] == [db["ID"]]


def wait_for_election(manager: Host) -> None:
    wait_until(lambda: "Unreachable" in output_or_error(manager, "node", "ls"), "an election", 60)


def test_client_of_a_stateful_task_keeps_reaching_it(swarm: Cluster) -> None:
    """The absent node could not answer a replacement, since it would not know its address."""
    manager = leader_of(swarm)
    absent = next(host for host in swarm if host is not manager)
    create_network(manager, "back")
    with only_on(swarm, absent):
        create_service(manager, "db", *_STATEFUL, "--network", "back", *HOSTNAME_SERVER)
        wait_for_tasks(manager, "db", 1)
        (vip,) = manager.get("/services/db")["Endpoint"]["VirtualIPs"]
        backend = ("--env", f"DB={vip['Addr'].partition('/')[0]}", "--network", "back")
        create_service(manager, "web", *backend, "-p", "8080:80", *_FRONTEND)
        create_service(manager, "other", *HOSTNAME_SERVER)
        before = [wait_for_tasks(manager, name, 1)[0]["ID"] for name in ("db", "web", "other")]

    with no_request_fails(swarm, 8080):
        absent.crash()
        wait_for_node_state(manager, absent, "Down")
        wait_until(lambda: tasks(manager, "other")[-1]["DesiredState"] == "shutdown", "a new task")
        message = "shares a network with db.1, which cannot leave it"
        assert message in manager.docker("service", "ps", "--no-trunc", "web").stdout
        absent.start()
        wait_for_node_state(manager, absent, "Ready")

    assert [task["ID"] for task in tasks(manager, "web")] == [before[1]]


def test_update_waits_until_the_database_can_answer_its_new_task(swarm: Cluster) -> None:
    manager = leader_of(swarm)
    absent = next(host for host in swarm if host is not manager)
    create_network(manager, "data")
    with only_on(swarm, absent):
        create_service(manager, "db", *_STATEFUL, "--network", "data", *HOSTNAME_SERVER)
        wait_for_tasks(manager, "db", 1)
    (vip,) = manager.get("/services/db")["Endpoint"]["VirtualIPs"]
    backend = ("--env", f"DB={vip['Addr'].partition('/')[0]}", "--network", "data")
    place = ("--constraint", f"node.hostname=={manager.hostname}", "--update-order=start-first")
    create_service(manager, "web", *backend, *place, "-p", "8080:80", *_FRONTEND)
    (old,) = wait_for_tasks(manager, "web", 1)

    with no_request_fails(swarm, 8080):
        absent.crash()
        wait_for_node_state(manager, absent, "Down")
        manager.docker("service", "update", "--detach", "--force", "web")
        message = f"waits for {absent.hostname} to reconnect, since db.1 there"
        wait_until(lambda: message in manager.skep("status", check=False), "the update to wait")
        assert [task["ID"] for task in running_tasks(manager, "web")] == [old["ID"]]
    absent.start()

    wait_until(lambda: tasks(manager, "web")[-1]["Status"]["State"] == "shutdown", "the update", 40)
    wait_until(lambda: bool(try_http_get(host_netns(manager), manager.address, 8080)), "an answer")

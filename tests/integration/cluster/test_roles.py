"""A replication group's name leads only to its primary, with and without managers."""

from __future__ import annotations

import shutil
import socket
import sys
from contextlib import ExitStack, contextmanager

import pytest

from tests.integration.cluster.doctor import wait_until_doctor_passes
from tests.integration.cluster.gateway import host_netns
from tests.integration.cluster.lan import run
from tests.integration.cluster.replication import (
    ECHO_PORT,
    HTTP_PORT,
    create_group,
    read_roles,
    set_role,
)
from tests.integration.cluster.services import container_of, host_of, load_busybox
from tests.integration.cluster.swarm import init_swarm, join, wait_until_settled
from tests.integration.cluster.task_networks import (
    create_network,
    resolve,
    task_netns,
    try_http_get,
)
from tests.integration.node.overlay_harness import in_namespace
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.slow, pytest.mark.timeout(600)]

PUBLISHED = 7700


def connect(netns, address, port) -> socket.socket:
    return in_namespace(netns, lambda: socket.create_connection((address, port), 3))


def read_slot(route) -> int | None:
    """Return the slot that a new connection reaches; 0 if it is refused."""
    try:
        with connect(*route) as connection:
            return int(connection.recv(2) or -1)
    except ConnectionRefusedError:
        return 0
    except OSError:
        return None


def is_echoed(connection: socket.socket) -> bool:
    connection.sendall(b"x")
    return connection.recv(1) == b"x"


class Group:
    """The service `db` on three hosts. Its members are also its clients."""

    def __init__(self, hosts, flags=(), *, has_wireguard=False) -> None:
        self.manager = hosts[0]
        init_swarm(self.manager)
        if has_wireguard:
            self.manager.skep("wireguard", "enable")
        for host in hosts[1:]:
            join(host, self.manager, "worker")
        wait_until_settled(hosts, 1)
        load_busybox(hosts)
        create_network(self.manager, "net")
        self.tasks = create_group(
            self.manager, "db", "--network=net", f"-p{PUBLISHED}:{ECHO_PORT}", *flags
        )
        self.hosts = {slot: host_of(hosts, task) for slot, task in self.tasks.items()}
        self.clients = {slot: task_netns(hosts, task) for slot, task in self.tasks.items()}
        [self.address] = resolve(self.clients[1], "db")
        self.wait_for_primary(1)

    def list_routes(self, slots):
        """Return the ways from these slots' nodes: the virtual address and the published ports."""
        hosts = [self.hosts[slot] for slot in slots]
        return [
            *((self.clients[slot], self.address, ECHO_PORT) for slot in slots),
            *((host_netns(hosts[0]), host.address, PUBLISHED) for host in hosts),
        ]

    def wait_for_primary(self, slot, seen_from=(1, 2, 3)) -> None:
        for route in self.list_routes(seen_from):
            wait_until(lambda route=route: read_slot(route) == slot, f"slot {slot} at {route}", 60)
            assert {read_slot(route) for _ in range(5)} == {slot}

    def switch_over(self, slot) -> None:
        for task in self.tasks.values():
            set_role(task, "synced")
        set_role(self.tasks[slot], "primary")

    @contextmanager
    def expect_resets(self, slots=(1, 2, 3)):
        """Yield a connection for each route. All must be reset without a further write."""
        with ExitStack() as stack:
            connections = [stack.enter_context(connect(*r)) for r in self.list_routes(slots)]
            for connection in connections:
                connection.settimeout(60)
                assert connection.recv(2)
            yield connections
            for connection in connections:
                with pytest.raises(ConnectionResetError):
                    connection.recv(1)


def test_clients_follow_the_primary_and_slot_names_reach_each_member(start_hosts) -> None:
    hosts = start_hosts(3)
    command = "--label=skep.replication.primary=test -e /data/primary"
    group = Group(hosts, flags=(command, f"--label=skep.http.port={HTTP_PORT}"))
    client = group.clients[3]
    addresses = [resolve(client, f"db-{slot}")[0] for slot in (1, 2, 3)]
    assert [read_slot((client, address, ECHO_PORT)) for address in addresses] == [1, 2, 3]
    assert sorted(resolve(client, "tasks.db")) == sorted(addresses)
    # The server reads this pipe, so a request for it waits until the gateway aborts it.
    group.hosts[1].docker(
        "exec", container_of(hosts, group.tasks[1])["Id"], "busybox", "mkfifo", "/data/slow"
    )
    gateway = client, group.address, HTTP_PORT

    with connect(client, addresses[0], ECHO_PORT) as direct, connect(*gateway) as request:
        direct.recv(2)
        request.sendall(b"GET /slow HTTP/1.1\r\nHost: db\r\n\r\n")
        with group.expect_resets():
            group.switch_over(2)
        request.settimeout(20)
        assert request.recv(12) == b"HTTP/1.1 502"
        assert is_echoed(direct)
    group.wait_for_primary(2)
    assert {try_http_get(*gateway).strip() for _ in range(10)} == {"2"}
    wait_until(lambda: read_roles(group.manager, "db")[2] == "primary", "the report")
    wait_until_doctor_passes(hosts)

    frozen_id = container_of(hosts, group.tasks[2])["Id"]
    with ExitStack() as thaw, group.expect_resets():
        group.hosts[2].docker("pause", frozen_id)
        thaw.callback(group.hosts[2].docker, "unpause", frozen_id)
        set_role(group.tasks[3], "primary")
    claims = {1: "synced", 2: "primary", 3: "primary"}
    wait_until(lambda: read_roles(group.manager, "db") == claims, "the second claim")
    group.wait_for_primary(3)
    set_role(group.tasks[2], "synced")
    wait_until(lambda: read_roles(group.manager, "db")[2] == "synced", "the demotion")
    skep_exec = sys.executable, "-m", "agent", "exec", "-H", group.manager.url
    assert run(*skep_exec, "db", "cat", "/data/index.html").strip() == "3"

    with group.expect_resets():
        set_role(group.tasks[3], "standby")
    group.wait_for_primary(0)


@pytest.mark.parametrize("has_wireguard", [False, True], ids=["plain", "wireguard"])
def test_clients_follow_a_failover_without_managers(start_hosts, has_wireguard) -> None:
    if has_wireguard and shutil.which("wg") is None:
        pytest.skip("needs wireguard-tools")
    group = Group(start_hosts(3), has_wireguard=has_wireguard)
    lost, *survivors = sorted(group.hosts, key=lambda slot: group.hosts[slot].number)
    second, third = survivors
    group.switch_over(lost)
    group.wait_for_primary(lost)

    with group.expect_resets(survivors), group.expect_resets(survivors) as waiting:
        group.manager.network.unplug(group.manager.number)
        for connection in waiting:
            connection.sendall(b"x")
        group.wait_for_primary(0, survivors)
        set_role(group.tasks[second], "primary")
    group.wait_for_primary(second, survivors)

    with group.expect_resets(survivors) as connections:
        group.hosts[second].crash()
        group.hosts[third].crash()
        for slot in (third, second):
            group.hosts[slot].start()
            client = group.clients[slot]
            wait_until(lambda c=client: len(resolve(c, "tasks.db")) == 2, "the path probes", 60)
            group.wait_for_primary(second, survivors)
            assert all(map(is_echoed, connections))
        group.switch_over(third)
    group.wait_for_primary(third, survivors)

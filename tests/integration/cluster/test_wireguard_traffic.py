"""Overlay networks and transfers between nodes, while WireGuard is switched on and off."""

import random
import shutil
import socket
from contextlib import ExitStack, suppress
from pathlib import Path

import pytest

from tests.integration.cluster.cleartext import capture_cleartext
from tests.integration.cluster.doctor import wait_until_doctor_passes
from tests.integration.cluster.gateway import host_netns
from tests.integration.cluster.hosts import hosts_on_a_lan, start_all
from tests.integration.cluster.images import load
from tests.integration.cluster.internet import (
    Nat,
    Provider,
    Site,
    create_wireguard_swarm,
    hosts_at_providers,
)
from tests.integration.cluster.services import (
    container_of,
    create_service,
    host_of,
    load_busybox,
    wait_for_tasks,
)
from tests.integration.cluster.steady_client import steady_load
from tests.integration.cluster.swarm import init_swarm, join, wait_until_settled
from tests.integration.cluster.task_networks import (
    HOSTNAME_SERVER,
    create_network,
    resolve,
    short_ids,
    task_netns,
    try_http_get,
)
from tests.integration.node.overlay_harness import in_namespace
from tests.integration.node.packet_capture import ESP_UNSUPPORTED_REASON, capture_packets
from tests.manual import shell
from tests.support.waiting import wait_until

pytestmark = [
    pytest.mark.timeout(400),
    pytest.mark.skipif(shutil.which("wg") is None, reason="needs wireguard-tools"),
]

_MARKERS = {b"marker 1", b"marker 2"}


def start_web(hosts, *network_options):
    """Run a task on each host; return the tasks in the hosts' order once all answer the first."""
    load_busybox(hosts)
    create_network(hosts[0], "net", *network_options)
    create_service(hosts[0], "web", "--mode=global", "--network=net", "-p8080:80", *HOSTNAME_SERVER)
    tasks = wait_for_tasks(hosts[0], "web", len(hosts))
    tasks.sort(key=lambda task: host_of(hosts, task).number)
    for task in tasks:
        wait_for_all_answers(task_netns(hosts, task), tasks)
    return tasks


def wait_for_all_answers(netns, tasks):
    answers = set()

    def have_all_answered():
        answers.update(try_http_get(netns, address, 80) for address in resolve(netns, "tasks.web"))
        return answers >= short_ids(tasks)

    wait_until(have_all_answered, "all tasks to answer", 60)


def transfer_image_and_volume(manager, source, target, name):
    load(source, f"{name}:1", name, size_bytes=8 << 20)
    placement = f"--constraint=node.hostname=={target.hostname}"
    wait_until(lambda: name in manager.skep("image", "ls"), "the image's report")
    create_service(manager, name, placement, f"{name}:1", "sleep", "1000")
    wait_for_tasks(manager, name, 1)

    content = random.randbytes(8 << 20)
    source.docker("volume", "create", name)
    Path(source.get(f"/volumes/{name}")["Mountpoint"], "rows").write_bytes(content)
    wait_until(lambda: name in manager.skep("volume", "ls").split(), "the inventory")
    manager.skep("volume", "move", name, target.hostname)
    assert Path(target.get(f"/volumes/{name}")["Mountpoint"], "rows").read_bytes() == content


def send_between_markers(client, server, payload):
    """Send a datagram between two small ones; return those that arrive."""
    first, last = _MARKERS
    for datagram in (first, payload, last):
        client.sendto(datagram, server.getsockname())
    received = set()
    with suppress(TimeoutError):
        while len(received) < 3:
            received.add(server.recv(2048))
    return received


def assert_first_large_datagram_arrives(hosts, sender, receiver, is_relayed=False):
    """Send on each of the receiver's overlay addresses, of which `ingress` has one for IPv6."""
    payload = random.randbytes(1420)

    def open_socket(task, family):
        return in_namespace(
            task_netns(hosts, task), lambda: socket.socket(family, socket.SOCK_DGRAM)
        )

    for settings in container_of(hosts, receiver)["NetworkSettings"]["Networks"].values():
        addresses = settings["IPAddress"], settings["GlobalIPv6Address"]
        for family, address in zip((socket.AF_INET, socket.AF_INET6), addresses, strict=True):
            if address:
                with open_socket(receiver, family) as server, open_socket(sender, family) as client:
                    server.settimeout(10)
                    server.bind((address, 0))
                    received = send_between_markers(client, server, payload)
                    # A relayed node tries the direct path now and then, which loses all packets.
                    if is_relayed and not received >= _MARKERS:
                        received = send_between_markers(client, server, payload)
                    assert received == {payload, *_MARKERS}


def is_peer_port_open(client, host):
    with in_namespace(host_netns(client), socket.socket) as connection:
        connection.settimeout(3)
        return connection.connect_ex((host.address, 2378)) == 0


def is_encrypted(manager):
    return manager.skep("wireguard", "status", "--format", "{{.IsEncrypted}}").strip() == "true"


def list_starts(hosts, tasks):
    return [container_of(hosts, task)["State"]["StartedAt"] for task in tasks]


def test_switching_on_and_off_under_load_fails_no_request_and_restarts_nothing():
    with hosts_on_a_lan(3) as hosts:
        manager, first, second = hosts
        start_all(hosts)
        init_swarm(manager)
        join(first, manager, "worker", "--listen-addr", first.address)
        join(second, manager, "worker")
        wait_until_settled(hosts, 1)
        tasks = start_web(hosts, *(() if ESP_UNSUPPORTED_REASON else ("--opt", "encrypted")))
        starts, netns = list_starts(hosts, tasks), task_netns(hosts, tasks[1])

        with ExitStack() as loads:
            results = [
                loads.enter_context(steady_load(netns, resolve(netns, "web")[0], 80, 20)),
                loads.enter_context(steady_load(host_netns(manager), second.address, 8080, 20)),
            ]
            manager.skep("wireguard", "enable")
            with capture_packets(host_netns(first)) as frames:
                transfer_image_and_volume(manager, first, second, "inside")
                assert_first_large_datagram_arrives(hosts, tasks[1], tasks[2])
                wait_until_doctor_passes(hosts)
                # The daemon restarts from its own files, since the only manager is frozen.
                manager.freeze()
                first.crash()
                first.start()
                wait_for_all_answers(netns, tasks)
                manager.thaw()
                wait_until_settled(hosts, 1)
            open_ports = [is_peer_port_open(manager, host) for host in (first, second)]
            manager.skep("wireguard", "disable", "--yes")
            transfer_image_and_volume(manager, first, second, "outside")

        assert [result.lost for result in results] == [[], []]
        assert list_starts(hosts, tasks) == starts
        assert frames
        assert [frame for frame in frames if frame.startswith(("vxlan", "esp"))] == []
        assert open_ports == [False, False]
        wait_until_doctor_passes(hosts)


def test_workers_with_one_private_address_behind_two_routers_work_together():
    workers = [Site(provider, Nat.MASQUERADE, "worker") for provider in Provider]
    with hosts_at_providers([Site(Provider.A), *workers]) as hosts:
        manager, first, second = hosts
        # Another program has the port for peers, so the node must serve them on another one.
        holder = in_namespace(host_netns(first), lambda: socket.create_server(("", 2378)))
        with holder, capture_cleartext(manager.network) as capture:
            create_wireguard_swarm(hosts)
            tasks = start_web(hosts)
            transfer_image_and_volume(manager, first, second, "relayed")
            for sender, receiver in (1, 2), (0, 1), (2, 0):
                is_relayed = 0 not in (sender, receiver)
                assert_first_large_datagram_arrives(
                    hosts, tasks[sender], tasks[receiver], is_relayed
                )
            wait_until_doctor_passes(hosts)
            # The manager also looks for the image's registry.
            assert [line for line in capture.take_findings() if "to port 53 " not in line] == []

        refusal = shell.run(manager, "skep wireguard disable --yes", exit_code=1)
        assert "a relay is needed for host1, host2;" in refusal
        assert "UDP port 4789 is closed in the firewall of host0, host1, host2." in refusal
        assert is_encrypted(manager)

        manager.docker("node", "promote", first.hostname, check=False)
        manager.docker("config", "create", "after-promotion", "-", stdin=b"written")
        assert "it has no vote" in manager.skep("status", check=False)
        manager.docker("node", "demote", first.hostname)
        wait_until_settled(hosts, 1)


def test_disable_is_undone_if_a_router_keeps_the_nodes_apart():
    with hosts_at_providers(
        [Site(Provider.A), Site(Provider.B, Nat.MASQUERADE, "worker")]
    ) as hosts:
        manager = hosts[0]
        for host in hosts:
            host.network.load_firewall(host.number, ("udp", 4789))
        create_wireguard_swarm(hosts)
        tasks = start_web(hosts)

        output = shell.run(manager, "skep wireguard disable --yes", exit_code=1)

        assert "nodes are cut off without WireGuard, so it is switched on again" in output
        assert "WireGuard is off" not in output
        assert is_encrypted(manager)
        wait_for_all_answers(task_netns(hosts, tasks[0]), tasks)
        assert "WireGuard is off" in manager.skep("wireguard", "disable", "--yes", "--force")

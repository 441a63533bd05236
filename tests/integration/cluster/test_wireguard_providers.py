"""WireGuard across two providers, NAT and closed firewalls, under a capture of all packets.

The tests share one cluster. Each fails if a packet between hosts was not encrypted meanwhile.
"""

import random
import shutil
import socket
from itertools import permutations
from pathlib import Path

import pytest

from tests.integration.cluster.cleartext import capture_cleartext
from tests.integration.cluster.gateway import cut_power, host_netns, needs_haproxy
from tests.integration.cluster.hosts import start_all
from tests.integration.cluster.internet import Nat, Provider, Site, hosts_at_providers, join_at_site
from tests.integration.cluster.lan import kill_all
from tests.integration.cluster.services import (
    create_service,
    load_busybox,
    running_tasks,
    wait_for_tasks,
)
from tests.integration.cluster.steady_client import steady_load
from tests.integration.cluster.swarm import init_swarm, wait_until_settled
from tests.integration.cluster.wireguard_hosts import (
    PAGE,
    SERVER,
    find_task,
    find_wireguard_interface,
    list_wireguard_go,
    read_wireguard_keys,
    read_wireguard_nodes,
    send_markers,
    serves_page,
    wait_until_tasks_connect,
)
from tests.integration.node.images import (
    ImageFile,
    ImageSpec,
    busybox_layer,
    docker_archive,
    make_layer,
)
from tests.integration.node.overlay_harness import in_namespace
from tests.support.waiting import wait_until

pytestmark = [needs_haproxy, pytest.mark.timeout(600)]

SITES = (
    Site(Provider.A),
    Site(Provider.B, Nat.ONE_TO_ONE),
    Site(Provider.A, Nat.MASQUERADE, "worker"),
    Site(Provider.B, Nat.MASQUERADE, "worker"),
)
MANAGERS = 2


def on_node(host):
    return "--constraint", f"node.hostname=={host.hostname}"


def wait_until_recovered(hosts):
    wait_until_settled(hosts, MANAGERS)
    wait_for_tasks(hosts[0], "web", len(hosts))
    wait_until_tasks_connect(hosts)


@pytest.fixture(scope="module")
def hosts():
    with hosts_at_providers(SITES) as hosts:
        start_all(hosts)
        load_busybox(hosts)
        yield hosts


@pytest.fixture(scope="module")
def findings_without_wireguard(hosts):
    """Run `web` on the two managers, over plain VXLAN; return what a capture finds."""
    first, second = managers = hosts[:MANAGERS]
    for manager in managers:
        first.network.load_firewall(manager.number, ("udp", 4789))
    init_swarm(first, "--advertise-addr", first.address, "--dispatcher-heartbeat", "5s")
    join_at_site(second, first)
    first.docker("network", "create", "-d", "overlay", "net")
    create_service(first, "web", "--mode", "global", "--network", "net", *SERVER)
    with capture_cleartext(first.network) as capture:
        wait_until_tasks_connect(managers)
        return capture.take_findings()


@pytest.fixture(scope="module")
def capture(hosts, findings_without_wireguard):
    """Switch WireGuard on, close VXLAN's port, and let the workers join under the capture."""
    first = hosts[0]
    first.skep("wireguard", "enable")
    for manager in hosts[:MANAGERS]:
        first.network.load_firewall(manager.number)
    with capture_cleartext(first.network) as capture:
        for worker in hosts[MANAGERS:]:
            join_at_site(worker, first)
        yield capture


@pytest.fixture(autouse=True)
def markers(hosts, capture):
    """Send the marker between all tasks and between all WireGuard addresses during a test."""
    wait_until_recovered(hosts)
    nodes, flows = read_wireguard_nodes(hosts[0]), []
    for sender, receiver in permutations(hosts, 2):
        flows.append((find_task(sender, "web")[0], find_task(receiver, "web")[1]))
        flows.append((host_netns(sender), nodes[receiver.hostname]["Address"]))
    count = capture.judge.counts["WireGuard"]
    with send_markers(flows) as sender:
        yield sender
        sender.wait_for_datagrams()
    assert capture.take_findings() == []
    assert capture.judge.counts["WireGuard"] > count


def test_capture_finds_the_marker_while_wireguard_is_off(hosts, findings_without_wireguard):
    for sender, receiver in permutations(hosts[:MANAGERS]):
        expected = f"the marker in UDP to port 4789 from {sender.address} to {receiver.address}"
        assert any(finding.startswith(expected) for finding in findings_without_wireguard)


def test_only_the_two_workers_behind_nat_need_a_relay(hosts):
    def list_relayed():
        nodes = read_wireguard_nodes(hosts[0]).values()
        names = {node["NodeID"]: node["Name"] for node in nodes}
        return {(node["Name"], names[peer]) for node in nodes for peer in node["RelayedPeers"]}

    expected = {("host2", "host3"), ("host3", "host2")}
    wait_until(lambda: list_relayed() == expected, "the routes", 60)
    wait_until(
        lambda: "Nothing is wrong" in hosts[0].skep("status", check=False), "no findings", 60
    )


def test_routing_mesh_and_gateway_of_every_node_reach_a_worker_behind_nat(hosts):
    manager, worker = hosts[0], hosts[-1]
    create_service(manager, "port", "-p", "8080:80", *on_node(worker), *SERVER)
    labels = ("--label", "skep.http.port=80", "--label", "skep.http.host=site.test")
    create_service(manager, "site", *labels, *on_node(worker), *SERVER)
    user = Path(manager.network.add_server_address()[1][1].removeprefix("--net="))

    for host in hosts:
        for port in (8080, 80):
            wait_until(
                lambda host=host, port=port: serves_page(user, host.address, port),
                f"the page at {host.hostname}:{port}",
                60,
            )


def test_image_passes_between_the_workers_behind_nat(hosts):
    manager, _, source, target = hosts
    files = [ImageFile("page", PAGE), ImageFile("data", random.randbytes(4 << 20))]
    layers = [busybox_layer(), make_layer(files)]
    source.docker("load", stdin=docker_archive([ImageSpec(["app:1"], layers)]))

    create_service(manager, "app", *on_node(target), "app:1", "sleep", "1000")

    [task] = wait_for_tasks(manager, "app", 1)
    container = task["Status"]["ContainerStatus"]["ContainerID"]
    assert target.docker("exec", container, "cat", "/page").stdout == PAGE.decode()
    manager.docker("service", "rm", "app")


@pytest.mark.parametrize(("source", "target"), [(2, 3), (1, 2)], ids=["relayed", "direct"])
def test_volume_moves_to_a_worker_behind_nat(hosts, source, target):
    name, data = f"data{source}", PAGE + random.randbytes(4 << 20)

    def find_file(number):
        return Path(hosts[number].get(f"/volumes/{name}")["Mountpoint"], "rows")

    hosts[source].docker("volume", "create", name)
    find_file(source).write_bytes(data)
    wait_until(lambda: name in hosts[0].skep("volume", "ls").split(), "the inventory")

    hosts[0].skep("volume", "move", name, hosts[target].hostname)

    assert find_file(target).read_bytes() == data


def test_rotation_replaces_every_key_and_fails_no_request(hosts):
    old_keys = read_wireguard_keys(hosts[0])
    with steady_load(
        find_task(hosts[2], "web")[0], find_task(hosts[3], "web")[1], 80, 5
    ) as requests:
        hosts[0].skep("wireguard", "rotate")
        wait_until_tasks_connect(hosts)

    assert len(read_wireguard_keys(hosts[0]) - old_keys) == len(hosts)
    assert requests.lost == []


def test_traffic_continues_through_restarts_of_all_daemons(hosts):
    tasks = running_tasks(hosts[0], "web")
    with steady_load(
        find_task(hosts[2], "web")[0], find_task(hosts[3], "web")[1], 80, 5
    ) as requests:
        for stopped, killed in (hosts[:MANAGERS], hosts[MANAGERS:]):
            stopped.stop()
            killed.crash()
        start_all(hosts)
        wait_until_recovered(hosts)

    assert requests.lost == []
    assert {task["ID"] for task in running_tasks(hosts[0], "web")} == {t["ID"] for t in tasks}


def kill_wireguard_go(host):
    if not (pids := list_wireguard_go(host)):
        pytest.skip("this kernel has WireGuard")
    kill_all(pids)


def delete_interface(host):
    host.run("ip", "link", "del", find_wireguard_interface(host))


def flush_firewall(host):
    host.run("nft", "flush", "ruleset")


@pytest.mark.parametrize("damage", [kill_wireguard_go, delete_interface, flush_firewall])
def test_daemons_repair_damage_to_a_relay_and_a_worker(hosts, markers, damage):
    for host in (hosts[0], hosts[3]):
        damage(host)
        markers.wait_for_datagrams()
        host.network.load_firewall(host.number)

    wait_until_tasks_connect(hosts)


def test_nothing_leaks_without_daemon_interface_and_firewall(hosts, markers):
    host = hosts[1]
    host.crash()
    flush_firewall(host)
    markers.wait_for_datagrams()
    delete_interface(host)
    markers.wait_for_datagrams()

    host.network.load_firewall(host.number)
    host.start()

    wait_until_recovered(hosts)


def test_relay_and_worker_return_from_a_reboot(hosts):
    rebooted = [hosts[1], hosts[2]]
    for host in rebooted:
        host.network.unplug(host.number)
        cut_power(host)
        shutil.rmtree(host.root / "exec")
        host.network.replace_host(host.number)
        host.network.plug(host.number)

    start_all(rebooted)

    wait_until_recovered(hosts)


@pytest.mark.parametrize("relay", range(MANAGERS))
def test_workers_use_the_other_relay_although_the_managers_have_no_quorum(hosts, relay):
    hosts[relay].network.unplug(relay)
    try:
        wait_until_tasks_connect(hosts[MANAGERS:])
    finally:
        hosts[relay].network.plug(relay)


def test_removed_node_is_shut_out_although_it_keeps_its_keys(hosts):
    """Must run last. A session of WireGuard lasts three minutes, far longer than this waits."""
    *members, removed = hosts
    nodes = read_wireguard_nodes(hosts[0])

    def connects(member):
        address = nodes[member.hostname]["Address"], 2378
        try:
            in_namespace(host_netns(removed), lambda: socket.create_connection(address, 2)).close()
        except OSError:
            return False
        return True

    assert all(map(connects, members))
    removed.freeze()

    hosts[0].docker("node", "rm", "--force", removed.hostname)

    wait_until(lambda: not any(map(connects, members)), "the node to be shut out", 10)
    wait_until_tasks_connect(members)

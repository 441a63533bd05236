"""The WireGuard interfaces of five engines, across NAT and default-deny firewalls.

The tests share the nodes, and each leaves all paths working.
"""

import itertools
import os
import re
import shutil
import signal
import socket
from contextlib import contextmanager

import pytest

from engine.networks.core.routing_filter import block_routing_script
from tests.integration.cluster.cleartext import capture_cleartext
from tests.integration.cluster.lan import run
from tests.integration.cluster.wireguard_nodes import (
    CallFailed,
    configure,
    is_delivered,
    start_nodes,
    transfer,
    wait_for_traffic,
)
from tests.support.waiting import wait_until

pytestmark = pytest.mark.skipif(shutil.which("wg") is None, reason="needs wg")


@pytest.fixture(scope="module")
def started_nodes(tmp_path_factory):
    with start_nodes(tmp_path_factory.mktemp("wireguard")) as nodes:
        yield nodes


@pytest.fixture
def nodes(started_nodes):
    configure(started_nodes)
    for a, b in itertools.combinations(started_nodes, 2):
        wait_for_traffic(a, b)
    return started_nodes


def wait_for_route(a, b, *routes):
    wait_until(lambda: a.read_route(b) in routes, f"{a.name} to reach {b.name}: {routes}", 90)


def count_drops(node, chain):
    rules = node.run("nft", "list", "chain", "inet", "skep-wireguard", chain)
    return sum(map(int, re.findall(r"packets (\d+)", rules)))


@contextmanager
def add_table(netns, chain):
    run("ip", "netns", "exec", netns, "nft", f"table ip test {{ chain test {{ {chain}; }}; }}")
    try:
        yield
    finally:
        run("ip", "netns", "exec", netns, "nft", "delete table ip test")


def test_nodes_behind_nat_talk_through_a_relay_and_neighbours_directly(nodes):
    public, cloud, office, home, neighbour = nodes

    for a, b in ((public, cloud), (home, public), (cloud, office), (office, neighbour)):
        wait_for_route(a, b, "direct")
    wait_for_route(office, home, "public", "cloud")
    assert transfer(office, home)
    assert transfer(cloud, neighbour)


def test_only_skeps_traffic_from_peers_is_accepted(nodes):
    public, _, office, *_ = nodes
    assert not is_delivered(office, public, port=53)
    assert not is_delivered(office, public, address="251.1.0.1")
    with (
        public.open_socket(socket.SOCK_STREAM) as server,
        office.open_socket(server.type) as client,
    ):
        server.bind(("", 80))
        server.listen()
        client.settimeout(0.5)
        with pytest.raises(TimeoutError):
            client.connect((public.address, 80))

    # A machine on the link, here the internet's router, cannot reach the node's address.
    _, enter = public.internet.add_server_address()
    run(*enter, "ip", "route", "add", public.address, "via", public.internet.address(0))
    public.internet.load_firewall(0, ("udp", 4789))
    with public.open_socket() as server:
        server.bind(("", 4789))
        for target in (public.address, public.internet.address(0)):
            run(*enter, "bash", "-c", f"echo -n {target} >/dev/udp/{target}/4789")
        assert server.recv(100).decode() == public.internet.address(0)
    run(*enter, "ip", "route", "del", public.address)
    public.internet.load_firewall(0)


def test_relay_forwards_only_udp_between_the_addresses_of_its_slot(nodes):
    public, cloud, *_ = nodes
    wait_for_route(cloud, public, "direct")
    wait_for_route(nodes[2], public, "direct")
    drops = count_drops(public, "forward")

    with nodes[2].open_socket(socket.SOCK_STREAM) as client:
        client.settimeout(0)
        client.connect_ex(("251.1.0.2", 2378))
        wait_until(lambda: count_drops(public, "forward") > drops, "the relay to drop the packet")


@pytest.mark.parametrize(
    "damage",
    [
        "ip link delete $0",
        "ip link set $0 down",
        "ip address flush dev $0",
        "ip route flush root 251.0.0.0/12; ip rule del priority 251; ip rule del priority 252",
        "nft flush ruleset",
        "wg set $0 listen-port 1 private-key /dev/null",
    ],
)
def test_damage_is_repaired_and_leaks_nothing(nodes, damage):
    public, _, office, home, _ = nodes

    with capture_cleartext(public.internet) as capture:
        for node in (public, office):
            node.run("sh", "-c", damage, node.call("interface"))
            is_delivered(node, home)
            wait_until(lambda: "252:" in node.run("ip", "rule"), "the routing rules")  # noqa: B023
        wait_for_traffic(public, home)
        wait_for_traffic(office, home)
        assert capture.take_findings() == []
    assert "skep-wireguard" in office.run("nft", "list", "tables")
    for node in (public, office):
        node.internet.load_firewall(node.number)


def test_nothing_leaks_without_the_daemon_and_the_next_one_repairs_all(nodes):
    public, _, office, home, _ = nodes
    interface, processes = home.call("interface"), home.list_wireguard_go()

    home.kill()
    wait_for_traffic(office, home)
    home.start()
    wait_for_route(home, office, "public", "cloud")
    assert home.list_wireguard_go() == processes

    home.kill()
    with capture_cleartext(public.internet) as capture:
        home.run("nft", "flush", "ruleset")
        for damage in ("route flush root 251.0.0.0/12", f"link delete {interface}"):
            home.run("ip", *damage.split())
            assert not is_delivered(home, public)
        home.start()
        wait_for_traffic(office, home)
        assert capture.take_findings() == []
    home.internet.load_firewall(home.number)


def test_killed_wireguard_go_is_restarted(nodes):
    _, _, office, home, _ = nodes
    if office.call("implementation") == "kernel":
        pytest.skip("this kernel has WireGuard")

    (pid,) = office.list_wireguard_go()
    os.kill(pid, signal.SIGKILL)

    wait_until(lambda: office.list_wireguard_go() not in ([], [pid]), "a new process")
    wait_for_traffic(office, home)


def test_dead_relay_is_replaced_and_returns_without_managers(nodes):
    public, cloud, office, home, _ = nodes
    wait_for_route(office, home, "public", "cloud")
    relay, other = (public, cloud) if office.read_route(home) == "public" else (cloud, public)

    relay.crash()
    wait_for_route(office, home, other.name)
    wait_for_traffic(office, home)

    # Release 0.3.0 has left its table against routing, which lacks the rule for relays.
    lines = block_routing_script("skep", 4, ()).splitlines()
    relay.run("nft", "\n".join(line for line in lines if "skepwg" not in line))
    relay.start()
    for node in (office, home):
        wait_for_route(node, relay, "direct")
    other.crash()
    wait_for_route(office, home, relay.name)
    assert transfer(home, office)
    other.start()


def test_cut_path_is_relayed_and_becomes_direct_again(nodes):
    public, _, _, home, _ = nodes

    public.internet.cut(public.number, to=[home.number])
    wait_for_route(home, public, "cloud")
    wait_for_traffic(home, public)

    public.internet.heal()
    wait_for_route(home, public, "direct")


def test_all_keys_rotate_without_a_new_configuration(nodes):
    old_keys = [node.describe().PublicKey for node in nodes]
    next_keys = [node.call("prepare_next_key")[1] for node in nodes]
    configure(nodes)

    for node, key in zip(nodes, next_keys, strict=True):
        node.call("commit_next_key", key)

    for a, b in itertools.combinations(nodes, 2):
        wait_for_traffic(a, b)
    for node in nodes:
        private_key = (node.root / "data/wireguard/private.key").read_text().strip()
        assert private_key not in (node.root / "log").read_text()
        assert set(old_keys).isdisjoint(
            node.run("wg", "show", node.call("interface"), "peers").split()
        )


def test_removed_peer_is_shut_out_when_apply_returns(nodes):
    *others, removed = nodes

    configure(others)

    assert [node.name for node in others if is_delivered(removed, node)] == []


def test_mtu_follows_a_narrow_path_that_sends_no_errors(nodes):
    public, _, office, home, _ = nodes
    # The office's router fragments the kernel's packets, so the kernel sees no limit there.
    for node in (public,) if office.call("implementation") == "kernel" else (public, office):
        wait_until(lambda: node.call("mtu") in (1328, 1340), "the internet's MTU")  # noqa: B023
    router = f"skep-{home.internet.name}-router{home.number}"

    with add_table(router, "type filter hook forward priority 0; ip length > 1300 drop"):
        for node in (home, public):
            wait_until(lambda: node.call("mtu") == 1232, "the narrow path's MTU", 90)  # noqa: B023
        relay = next(node for node in nodes if node.name == office.read_route(home))
        wait_until(lambda: relay.call("mtu") == 1232, "the relay's MTU", 90)
        for size in (1200, 1230, 1300, 4000):
            wait_for_traffic(office, home, size)
        assert transfer(office, home)


def test_taken_port_is_named_and_removal_leaves_nothing(nodes):
    *_, home, _ = nodes
    interface = home.call("interface")

    home.call("remove")

    state = home.run("sh", "-c", "ip address; ip rule; ip route; nft list ruleset")
    assert ("251.0." in state, interface in state, home.list_wireguard_go()) == (False, False, [])
    assert not (home.root / "data/wireguard").exists()

    with home.open_socket() as rival:
        rival.bind(("", 51820))
        with pytest.raises(CallFailed, match="uses UDP port 51820"):
            home.apply([])
        assert [problem["reason"] for problem in home.call("list_problems")] == ["wireguard-failed"]
    wait_until(lambda: home.call("list_problems") == [], "the keeper's next attempt")


def test_damaged_configuration_is_restored_from_its_copy(nodes):
    *_, home, _ = nodes
    config = home.call("config")
    home.crash()
    (home.root / "data/wireguard/config.json").write_text("{")

    home.start()

    assert (home.call("config"), home.call("list_problems")) == (config, [])


def test_damaged_configuration_with_a_damaged_copy_fails_closed(nodes):
    *_, home, _ = nodes
    home.crash()
    home.run("sh", "-c", "ip rule delete priority 251; ip rule delete priority 252")
    for name in ("config.json", "config.json.copy"):
        (home.root / "data/wireguard" / name).write_text("{")

    home.start()

    assert home.call("config")["Phase"] == "on"
    assert "config.json is damaged" in home.call("list_problems")[0]["message"]
    assert "251.0.0.0/12 unreachable" in home.run("ip", "rule")

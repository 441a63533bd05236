"""Tests of the harness with two providers: its NAT, firewalls, MTU and capture."""

import socket
from pathlib import Path

import pytest

from tests.integration.cluster.cleartext import MARKER, capture_cleartext
from tests.integration.cluster.internet import Nat, Provider, Site, hosts_at_providers
from tests.integration.node.overlay_harness import in_namespace

SITES = (
    Site(Provider.A),
    Site(Provider.B, Nat.ONE_TO_ONE),
    Site(Provider.B, Nat.MASQUERADE, "worker"),
)


@pytest.fixture
def hosts():
    with hosts_at_providers(SITES) as hosts:
        yield hosts


def open_socket(host, port=0, kind=socket.SOCK_DGRAM):
    netns = Path("/run/netns", host.network.namespace(host.number))
    opened = in_namespace(netns, lambda: socket.socket(type=kind))
    opened.settimeout(10)
    opened.bind(("", port))
    return opened


def find_source(sender, receiver, port, timeout_s=10):
    """Send a datagram; return the source address that the receiver sees, or None if it is lost."""
    with open_socket(sender) as client, open_socket(receiver, port) as server:
        server.settimeout(timeout_s)
        client.sendto(b"hello", (receiver.address, port))
        try:
            return server.recvfrom(100)[1][0]
        except TimeoutError:
            return None


def test_only_open_ports_of_public_addresses_are_reachable(hosts):
    public, cloud, office = hosts

    assert find_source(office, cloud, 51820) == office.address
    assert find_source(cloud, public, 51820) == cloud.address
    assert cloud.address not in cloud.run("ip", "address")
    for sender, receiver, port in ((cloud, public, 4789), (public, cloud, 4789)):
        assert find_source(sender, receiver, port, timeout_s=0.2) is None
    office.network.load_firewall(office.number, ("udp", 51820))
    assert find_source(public, office, 51820, timeout_s=0.2) is None


def test_cuts_and_reboots_work_as_on_a_lan(hosts):
    public, cloud, _ = hosts
    internet = public.network

    internet.partition(cloud.number)
    assert find_source(public, cloud, 51820, timeout_s=0.2) is None

    internet.heal()
    for host in hosts:
        internet.replace_host(host.number)
        internet.plug(host.number)
    assert find_source(public, cloud, 51820) == public.address


def test_capture_accepts_only_wireguard_and_tls_without_the_marker(hosts):
    public, _, office = hosts
    data_message = b"\4\0\0\0" + bytes(1440)  # too large for the internet
    with (
        capture_cleartext(public.network) as capture,
        open_socket(office) as client,
        open_socket(public, 2377, socket.SOCK_STREAM) as manager,
    ):
        manager.listen()

        def send_to_manager(data):
            with open_socket(office, kind=socket.SOCK_STREAM) as connection:
                connection.connect((public.address, 2377))
                connection.sendall(data)

        for _ in range(2):  # the first is lost, and teaches the sender the MTU
            client.sendto(data_message, (public.address, 51820))
            send_to_manager(b"\x16\3\1")
        assert capture.take_findings() == []
        assert capture.judge.counts["WireGuard"] == 3  # two fragments, and "port unreachable"

        client.sendto(data_message + MARKER.encode(), (public.address, 51820))
        client.sendto(b"hello", (public.address, 51820))
        client.sendto(b"hello", ("251.0.0.1", 4789))
        send_to_manager(b"GET /")
        office.run("busybox", "ping", "-c1", "-W1", public.address, check=False)

        assert {finding.partition(" from ")[0] for finding in capture.take_findings()} == {
            "TCP without TLS",
            "UDP to port 4789",
            "UDP to port 51820",
            "a ping with data",
            "the marker in WireGuard",
        }

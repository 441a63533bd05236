"""The state of a port, by its listeners."""

import pytest
from msgspec.structs import replace

from agent.readiness.core.ports import build_request, classify_port, find_request_port
from skep.api.types.cluster.assignments import AssignedNetwork
from skep.api.types.cluster_networks import PortConfig
from skep.api.types.deploys.readiness import ANY_PORT, PortState, TcpListener
from tests.unit.agent.tasks.harness import TASK

IPV4 = ["10.0.0.2/24", "10.0.1.2/24"]


@pytest.mark.parametrize(
    ("listener", "addresses", "state"),
    [
        (TcpListener("::", 80), IPV4, PortState.LISTENS),
        (TcpListener("::", 80, is_ipv6_only=True), IPV4, PortState.SOME_ADDRESSES),
        (TcpListener("::", 80, is_ipv6_only=True), ["fd00::2/64"], PortState.LISTENS),
        (TcpListener("::1", 80), IPV4, PortState.LOOPBACK),
        (TcpListener("10.0.1.2", 80), IPV4, PortState.SOME_ADDRESSES),
        (TcpListener("10.0.1.2", 81), IPV4, PortState.LISTENS),
        (TcpListener("127.0.0.11", 80), IPV4, PortState.CLOSED),
    ],
)
def test_listener_must_cover_the_addresses_of_clients(listener, addresses, state):
    networks = [AssignedNetwork(NetworkID="n", Addresses=addresses)]
    task = replace(TASK, Networks=networks, Ports=[PortConfig(TargetPort=80)])

    assert state == classify_port(task, listener.port, [listener]).State


def test_web_server_with_two_undeclared_ports_gets_no_request():
    listeners = [TcpListener("0.0.0.0", 8000), TcpListener("0.0.0.0", 5678)]

    assert [find_request_port(ANY_PORT, listeners[:count]) for count in (1, 2)] == [8000, 0]


def test_request_names_the_host_of_the_route():
    labels = {"skep.http.port": "80", "skep.http.host": "*.example.com,shop.example.org"}

    assert b"Host: shop.example.org\r\n" in build_request(replace(TASK, ServiceLabels=labels))

"""The choice of a machine's address."""

import pytest

from skep.api.errors import InvalidArgument
from skep.client.machines.core.facts import Address, Login
from skep.client.machines.setup.core.addresses import (
    build_address_flags,
    choose_first_address,
    list_candidates,
)
from tests.fakes.hosts import make_host

_PUBLIC = "93.184.216.34"
_SEVERAL = {
    "addresses": (
        Address("172.17.0.1", "docker0"),
        Address("192.168.1.2", "eth1"),
        Address("10.0.0.2", "eth0", has_default_route=True),
    )
}


@pytest.mark.parametrize(
    ("login", "expected"),
    [
        (Login(dialled_ips=("192.168.1.2",), server_ip="192.168.1.2"), ("eth1", "0.0.0.0:2377")),
        (Login(dialled_ips=(_PUBLIC,), server_ip="10.0.0.2"), (_PUBLIC, "10.0.0.2:2377")),
        (Login(dialled_ips=("127.0.0.1",), server_ip="10.0.0.2"), ("eth0", "0.0.0.0:2377")),
        (Login(server_ip="192.168.1.2"), ("eth1", "0.0.0.0:2377")),
        (Login(server_ip="2001:db8::2"), ("eth0", "0.0.0.0:2377")),
    ],
    ids=["direct", "cloud", "forwarded port", "jump host", "IPv6"],
)
def test_first_node_advertises_the_address_at_which_ssh_reaches_it(login, expected):
    host = make_host(2, _SEVERAL, login=login)

    assert build_address_flags(host, choose_first_address(host, has_wireguard=True)) == expected


def test_cluster_without_wireguard_prefers_a_private_address():
    host = make_host(2, login=Login(dialled_ips=(_PUBLIC,)))

    assert choose_first_address(host, has_wireguard=False) == "10.0.0.2"


def test_address_that_the_managers_see_comes_first_and_bridges_are_left_out():
    assert list_candidates(make_host(2, _SEVERAL), [_PUBLIC]) == [
        _PUBLIC,
        "10.0.0.2",
        "192.168.1.2",
    ]


@pytest.mark.parametrize(("text", "ip"), [("eth1", "192.168.1.2"), (_PUBLIC, _PUBLIC)])
def test_users_choice_is_the_only_candidate(text, ip):
    assert list_candidates(make_host(2, _SEVERAL, advertise=text), ["10.0.0.2"]) == [ip]


@pytest.mark.parametrize("text", ["eth9", "127.0.0.1", "0.0.0.0", "10.0.0.2:2377", "251.0.0.1"])
def test_unusable_choice_is_refused(text):
    with pytest.raises(InvalidArgument, match=f"root@node2: --advertise-addr {text}: "):
        list_candidates(make_host(2, advertise=text))

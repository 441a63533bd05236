"""The files of /etc as Docker writes them."""

from __future__ import annotations

import pytest

from api.errors import InvalidArgument
from engine.core.containers.etc_files import (
    hosts_file,
    parse_extra_host,
    resolv_conf,
    uses_only_systemd_stub,
)


def test_hosts_names_the_container_last() -> None:
    """With its domain first where it has one."""
    lines = hosts_file("web", "lan", ["172.17.0.2"], ["db:10.0.0.5"]).splitlines()

    assert lines[0] == "127.0.0.1\tlocalhost"
    assert lines[-2:] == ["10.0.0.5\tdb", "172.17.0.2\tweb.lan web"]


def test_host_gateway_becomes_the_gateway() -> None:
    """Docker run --add-host host.docker.internal:host-gateway."""
    text = hosts_file("a", "", [], ["host.docker.internal:host-gateway"], "172.17.0.1")

    assert "172.17.0.1\thost.docker.internal\n" in text


def test_host_gateway_without_a_gateway_is_refused() -> None:
    """A line without an address would be none."""
    with pytest.raises(InvalidArgument, match="unable to derive the IP value for host-gateway"):
        hosts_file("a", "", [], ["host.docker.internal:host-gateway"])


@pytest.mark.parametrize(
    ("entry", "expected"),
    [
        ("a:1.2.3.4", ("a", "1.2.3.4")),
        ("a=::1", ("a", "::1")),
        ("a:[::1]", ("a", "::1")),
        ("a:fd00::2", ("a", "fd00::2")),
    ],
)
def test_an_extra_host_is_read(entry: str, expected: tuple[str, str]) -> None:
    """Both separators, both families."""
    assert expected == parse_extra_host(entry)


@pytest.mark.parametrize("entry", ["", "a", ":1.2.3.4", "a:", "a:b", "a b:1.2.3.4", "a\nb:1.2.3.4"])
def test_a_bad_extra_host_is_refused(entry: str) -> None:
    """A line break would write lines of its own."""
    with pytest.raises(InvalidArgument, match="add-host"):
        parse_extra_host(entry)


def test_resolvers_on_the_hosts_loopback_are_left_out() -> None:
    """A container's loopback is another one."""
    text = resolv_conf("nameserver 127.0.0.53\nnameserver 10.0.0.2\nsearch lan\noptions edns0\n")

    assert text == "nameserver 10.0.0.2\nsearch lan\noptions edns0\n"


@pytest.mark.parametrize("host", ["", "nameserver 127.0.0.1\n", "nameserver fe80::1%eth0\n"])
def test_docker_public_resolvers_stand_in(host: str) -> None:
    """When nothing else is left."""
    assert resolv_conf(host) == "nameserver 8.8.8.8\nnameserver 8.8.4.4\n"


def test_what_was_asked_for_replaces_the_hosts_part() -> None:
    """Each part on its own; "." means no search domain."""
    host = "nameserver 10.0.0.2\nsearch lan\noptions edns0\n"

    assert resolv_conf(host, ["127.0.0.1"], ["."], ["ndots:2"]) == (
        "nameserver 127.0.0.1\noptions ndots:2\n"
    )


def test_the_hosts_network_has_the_hosts_resolvers() -> None:
    """Loopback included."""
    text = resolv_conf("# made by hand\nnameserver 127.0.0.53\n", in_host_mode=True)

    assert text == "nameserver 127.0.0.53\n"


@pytest.mark.parametrize(
    ("text", "is_stub"),
    [
        ("nameserver 127.0.0.53\noptions edns0 trust-ad\nsearch corp.example\n", True),
        ("nameserver 127.0.0.53\nnameserver 10.0.0.1\n", False),
        ("nameserver 127.0.0.1\n", False),
        ("", False),
    ],
)
def test_a_host_that_asks_systemd_resolved_alone_is_told(text: str, is_stub: bool) -> None:
    assert is_stub == uses_only_systemd_stub(text)

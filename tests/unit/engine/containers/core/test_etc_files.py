"""The content of /etc/hosts and resolv.conf, as Docker writes it."""

from __future__ import annotations

import pytest

from engine.containers.core.etc_files import (
    build_hosts_file,
    build_resolv_conf,
    parse_extra_host,
    uses_only_systemd_stub,
)
from skep.api.errors import InvalidArgument


def test_hosts_file_lists_the_container_last() -> None:
    """The fully qualified name comes first, if there is a domain."""
    lines = build_hosts_file("web", "lan", ["172.17.0.2"], ["db:10.0.0.5"]).splitlines()

    assert lines[0] == "127.0.0.1\tlocalhost"
    assert lines[-2:] == ["10.0.0.5\tdb", "172.17.0.2\tweb.lan web"]


def test_host_gateway_becomes_the_gateway() -> None:
    """`docker run --add-host host.docker.internal:host-gateway`."""
    text = build_hosts_file("a", "", [], ["host.docker.internal:host-gateway"], "172.17.0.1")

    assert "172.17.0.1\thost.docker.internal\n" in text


def test_host_gateway_without_a_gateway_is_refused() -> None:
    with pytest.raises(InvalidArgument, match="unable to derive the IP value for host-gateway"):
        build_hosts_file("a", "", [], ["host.docker.internal:host-gateway"])


@pytest.mark.parametrize(
    ("entry", "expected"),
    [
        ("a:1.2.3.4", ("a", "1.2.3.4")),
        ("a=::1", ("a", "::1")),
        ("a:[::1]", ("a", "::1")),
        ("a:fd00::2", ("a", "fd00::2")),
    ],
)
def test_extra_host_is_parsed(entry: str, expected: tuple[str, str]) -> None:
    """Both separators and both address families are accepted."""
    assert parse_extra_host(entry) == expected


@pytest.mark.parametrize("entry", ["", "a", ":1.2.3.4", "a:", "a:b", "a b:1.2.3.4", "a\nb:1.2.3.4"])
def test_a_bad_extra_host_is_refused(entry: str) -> None:
    """A line break would inject lines into the file."""
    with pytest.raises(InvalidArgument, match="add-host"):
        parse_extra_host(entry)


def test_loopback_nameservers_are_omitted() -> None:
    """A container has its own loopback interface."""
    text = build_resolv_conf(
        "nameserver 127.0.0.53\nnameserver 10.0.0.2\nsearch lan\noptions edns0\n"
    )

    assert text == "nameserver 10.0.0.2\nsearch lan\noptions edns0\n"


@pytest.mark.parametrize("host", ["", "nameserver 127.0.0.1\n", "nameserver fe80::1%eth0\n"])
def test_public_nameservers_are_the_fallback(host: str) -> None:
    assert build_resolv_conf(host) == "nameserver 8.8.8.8\nnameserver 8.8.4.4\n"


def test_dns_options_override_the_hosts() -> None:
    """Each setting is overridden separately; "." means no search domain."""
    host = "nameserver 10.0.0.2\nsearch lan\noptions edns0\n"

    assert build_resolv_conf(host, ["127.0.0.1"], ["."], ["ndots:2"]) == (
        "nameserver 127.0.0.1\noptions ndots:2\n"
    )


def test_host_network_keeps_loopback_nameservers() -> None:
    text = build_resolv_conf("# made by hand\nnameserver 127.0.0.53\n", in_host_mode=True)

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
def test_systemd_stub_as_only_nameserver_is_detected(text: str, is_stub: bool) -> None:
    assert is_stub == uses_only_systemd_stub(text)


def test_host_name_comes_before_other_names_of_the_containers_address() -> None:
    text = build_hosts_file("a1b2", "", ["10.0.1.5"], ["db:10.0.1.5"])

    assert text.splitlines()[-2:] == ["10.0.1.5\ta1b2", "10.0.1.5\tdb"]

"""The embedded DNS resolver, queried from containers."""

from __future__ import annotations

import secrets
import socket
from collections.abc import Iterator

import pytest

from tests.integration.node.dns_client import (
    build_query,
    query_resolver,
    run_upstream_server,
    send_to_resolver,
    unused_address,
)
from tests.integration.node.node import Node

SLEEP = ("busybox", "sleep", "1000")


@pytest.fixture
def network(daemon: Node) -> Iterator[str]:
    """Yield a user-defined network."""
    name = f"net_{secrets.token_hex(3)}"
    daemon.docker("network", "create", name)
    yield name
    daemon.remove_containers()
    daemon.docker("network", "rm", name)


def start_container(daemon: Node, network: str, name: str, *flags: str) -> str:
    """Run a container on a network; return the path of its namespace."""
    daemon.docker("run", "-d", "--name", name, "--network", network, *flags, *SLEEP)
    return namespace_of(daemon, name)


def namespace_of(daemon: Node, name: str) -> str:
    """Return the path of a container's namespace."""
    result = daemon.docker("inspect", "-f", "{{.NetworkSettings.SandboxKey}}", name)
    return result.stdout.strip()


def address_of(daemon: Node, name: str, network: str) -> str:
    """Return a container's address on a network."""
    template = f'{{{{(index .NetworkSettings.Networks "{network}").IPAddress}}}}'
    return daemon.docker("inspect", "-f", template, name).stdout.strip()


def lookup(daemon: Node, name: str, hostname: str) -> str:
    """Return the output of nslookup in a container."""
    return daemon.docker("exec", name, "nslookup", hostname, check=False).stdout


def test_containers_resolve_each_other_by_every_name(daemon: Node, network: str) -> None:
    """Name, alias, short id, host name, name.network and reverse lookups all work."""
    start_container(daemon, network, "db1", "--network-alias", "db", "--hostname", "store")
    start_container(daemon, network, "web1")
    short_id = daemon.docker("inspect", "-f", "{{slice .Id 0 12}}", "db1").stdout.strip()
    ip = address_of(daemon, "db1", network)

    for name in ("db1", "DB", short_id, "store", f"db1.{network}"):
        assert ip in lookup(daemon, "web1", name), name
    assert f"name = db1.{network}" in lookup(daemon, "web1", ip)


def test_link_alias_resolves_only_in_the_linking_container(daemon: Node, network: str) -> None:
    """The link is made with `--link` on a user-defined network."""
    start_container(daemon, network, "db1")
    start_container(daemon, network, "web1", "--link", "db1:sql")
    start_container(daemon, network, "other1")
    ip = address_of(daemon, "db1", network)

    assert ip in lookup(daemon, "web1", "sql")
    assert ip not in lookup(daemon, "other1", f"sql.{network}")


def test_resolv_conf_has_the_embedded_resolver_and_the_search_domains(
    daemon: Node, network: str
) -> None:
    """The `--dns` servers become upstream servers of the resolver."""
    start_container(daemon, network, "web1", "--dns", "192.0.2.9", "--dns-search", "example.org")

    text = daemon.docker("exec", "web1", "cat", "/etc/resolv.conf").stdout

    assert text == "nameserver 127.0.0.11\nsearch example.org\noptions ndots:0\n"


def test_default_bridge_has_no_embedded_dns(daemon: Node) -> None:
    daemon.docker("run", "-d", "--name", "web1", *SLEEP)

    text = daemon.docker("exec", "web1", "cat", "/etc/resolv.conf").stdout

    assert "127.0.0.11" not in text


def test_dns_follows_rename_and_removal_immediately(daemon: Node, network: str) -> None:
    start_container(daemon, network, "old1")
    start_container(daemon, network, "web1")
    ip = address_of(daemon, "old1", network)

    daemon.docker("rename", "old1", "new1")
    assert ip in lookup(daemon, "web1", "new1")
    assert ip not in lookup(daemon, "web1", f"old1.{network}")
    daemon.docker("rm", "-f", "new1")
    assert ip not in lookup(daemon, "web1", f"new1.{network}")


def test_container_may_run_its_own_server_on_port_53(daemon: Node, network: str) -> None:
    """The embedded resolver must not occupy the port on the wildcard address."""
    netns = start_container(daemon, network, "web1")

    daemon.docker("exec", "-d", "web1", "nc", "-l", "-p", "53", "-e", "true")
    daemon.docker("exec", "-d", "web1", "nc", "-u", "-l", "-p", "53", "-e", "true")

    assert query_resolver(netns, build_query("web1"))[0][3] & 15 == 0


def test_external_names_are_forwarded_over_udp_and_tcp(daemon: Node, network: str) -> None:
    """Queries leave from the host's namespace, and truncated answers are complete over TCP."""
    with run_upstream_server() as upstream:
        netns = start_container(daemon, network, "web1", "--dns", upstream.address)

        (small,) = query_resolver(netns, build_query("example.org"))
        (truncated,) = query_resolver(netns, build_query("big.example.org"))
        first, complete = query_resolver(
            netns, build_query("web1"), build_query("big.example.org"), tcp=True
        )

    assert small.endswith(bytes([192, 0, 2, 1]))
    assert truncated[2] & 2
    assert first[6:8] == b"\0\1"
    assert not complete[2] & 2
    assert complete[6:8] == bytes([0, 60])
    assert upstream.queries == ["example.org", "big.example.org", "big.example.org"]


def test_container_names_are_never_forwarded_upstream(daemon: Node, network: str) -> None:
    """The same holds for every record type, and for containers that no longer exist."""
    with run_upstream_server() as upstream:
        netns = start_container(daemon, network, "web1", "--dns", upstream.address)
        packets = [build_query("web1", kind) for kind in (1, 15, 28, 65)]
        packets += [build_query(f"gone.{network}")]

        answers = query_resolver(netns, *packets)

    assert [response[3] & 15 for response in answers] == [0, 0, 0, 0, 3]
    assert upstream.queries == []


def test_internal_network_forwards_no_queries(daemon: Node) -> None:
    """CVE-2024-29018."""
    daemon.docker("network", "create", "--internal", "inner1")
    try:
        with run_upstream_server() as upstream:
            netns = start_container(daemon, "inner1", "web1", "--dns", upstream.address)
            (response,) = query_resolver(netns, build_query("secret.example.org"))
        daemon.remove_containers()
    finally:
        daemon.docker("network", "rm", "inner1")

    assert response[3] & 15 == 2
    assert upstream.queries == []


def test_unreachable_upstream_gives_servfail(daemon: Node, network: str) -> None:
    netns = start_container(daemon, network, "web1", "--dns", unused_address())

    (refused,) = query_resolver(netns, build_query("example.org"))

    assert refused[3] & 15 == 2


def test_local_name_is_answered_while_an_upstream_query_is_pending(
    daemon: Node, network: str
) -> None:
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as silent:
        silent.bind((unused_address(), 53))
        netns = start_container(daemon, network, "web1", "--dns", silent.getsockname()[0])

        first, _ = query_resolver(
            netns, build_query("example.org"), build_query("web1"), pipelined=True
        )

    assert (first[3] & 15, b"web1" in first) == (0, True)


def test_malformed_packets_are_ignored(daemon: Node, network: str) -> None:
    """The resolver keeps working on both UDP and TCP."""
    netns = start_container(daemon, network, "web1")
    garbage = b"\xff" * 512, b"\0", build_query("web1")[:-2], b"\0" * 12

    send_to_resolver(netns, *garbage)
    (over_tcp,) = query_resolver(netns, b"\xff" * 40, tcp=True)

    assert over_tcp == b""
    assert query_resolver(netns, build_query("web1"))[0][3] & 15 == 0


def test_resolver_works_again_after_a_daemon_crash(killable_daemon: Node) -> None:
    """The container and the client's port are the same as before."""
    killable_daemon.docker("network", "create", "mine")
    netns = start_container(killable_daemon, "mine", "web1")
    before = query_resolver(netns, build_query("web1"))

    killable_daemon.kill()
    killable_daemon.start()

    assert query_resolver(netns, build_query("web1")) == before
    killable_daemon.remove_containers()
    killable_daemon.docker("network", "rm", "mine")
    assert not any(killable_daemon.leftovers().values())

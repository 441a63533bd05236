"""Resolution of container names, and forwarding to upstream servers."""

from __future__ import annotations

import struct
from ipaddress import ip_address

import pytest
from msgspec.structs import replace

from engine.networks.core.dns import FORWARD, DnsDirectory, DnsEntry, DnsView, Forward, answer_query
from engine.networks.core.dns_message import AAAA, PTR, A
from tests.unit.engine.networks.core.dns_queries import pack_query

VIEW = DnsView(networks=(("n1", "front_net"), ("n2", "back.net")), subnets=("10.1.0.0/24",))
MX, HTTPS = 15, 65


@pytest.fixture
def directory() -> DnsDirectory:
    """Return web and db on the first network, db on the second, alone on a third."""
    names = DnsDirectory()
    names.put("c1", {"n1": DnsEntry(("Web", "www", "c1c1"), "10.1.0.2", "fd00::2")})
    names.put(
        "c2", {"n1": DnsEntry(("db", "www"), "10.1.0.3"), "n2": DnsEntry(("db",), "10.2.0.3")}
    )
    names.put("c3", {"n3": DnsEntry(("alone",), "10.3.0.2")})
    return names


def resolve(
    directory: DnsDirectory, name: str, kind: int = A, *, view: DnsView = VIEW, rotation: int = 0
) -> list[str] | int | Forward | None:
    """Return the addresses answered, or the result code, or FORWARD."""
    packet = answer_query(pack_query(name, kind), directory, view, rotation)
    if not isinstance(packet, bytes):
        return packet
    if packet[3] & 15:
        return packet[3] & 15
    length = {A: 4, AAAA: 16}.get(kind, 0)
    number = struct.unpack_from("!H", packet, 6)[0]
    rows = packet[len(packet) - number * (12 + length) :] if length else b""
    size = 12 + length
    return [str(ip_address(rows[i + 12 : i + size])) for i in range(0, len(rows), size)]


@pytest.mark.parametrize("name", ["web", "WEB", "c1c1", "web.front_net", "Web.Front_Net"])
def test_name_alias_and_short_id_resolve_with_or_without_network_suffix(
    directory: DnsDirectory, name: str
) -> None:
    assert resolve(directory, name) == ["10.1.0.2"]
    assert resolve(directory, name, AAAA) == ["fd00::2"]


def test_service_without_an_alias_has_its_short_name_only_in_its_stack():
    directory = DnsDirectory()
    directory.put("infra", {"n1": DnsEntry(("infra_db", "db"), "10.1.0.1")})
    directory.put("preview", {"n1": DnsEntry(("shop-pr-1_db",), "10.1.0.2")})

    views = [replace(VIEW, stack=stack) for stack in ("shop", "shop-pr-1")]

    assert [resolve(directory, "db", view=view) for view in views] == [["10.1.0.1"], ["10.1.0.2"]]


@pytest.mark.parametrize("own_network", ["n1", "n2"])
@pytest.mark.parametrize("prefix", ["", "tasks."])
def test_service_of_the_own_stack_hides_other_services_of_its_name(own_network, prefix):
    directory = DnsDirectory()
    stacks = [("shop-pr-1", "n1"), ("shop_test", "n1"), ("Shop", own_network)]
    for number, (stack, network) in enumerate(stacks):
        entry = DnsEntry((f"{prefix}{stack}_api", f"{prefix}api"), f"10.1.0.{number}")
        directory.put(stack, {network: entry})

    def find(stack):
        return resolve(directory, f"{prefix}api", view=replace(VIEW, stack=stack))

    assert (find("shop"), find("shop-pr-1")) == (["10.1.0.2"], ["10.1.0.0"])
    assert find("proxy") == find("") == [f"10.1.0.{n}" for n in range(2 + (own_network == "n1"))]


def test_restored_entries_last_until_their_network_is_known_again() -> None:
    directory, view = DnsDirectory(), DnsView(networks=(("n", "front"),))
    kept, gone = DnsEntry(("kept",), "10.0.0.2"), DnsEntry(("gone",), "10.0.0.3")
    exited = DnsEntry(("exited",), "10.0.0.4")
    directory.restore_overlay_entries(
        {"n/kept": {"n": kept}, "n/gone": {"n": gone}, "container": {"n": exited}}
    )
    directory.drop_restored("other")
    assert (directory.find(view, "gone"), directory.find(view, "exited")) == ([gone], [])

    directory.put("n/kept", {"n": kept})
    directory.drop_restored("n")

    assert (directory.find(view, "kept"), directory.find(view, "gone")) == ([kept], [])


def test_first_network_with_the_name_answers(directory: DnsDirectory) -> None:
    """A suffix selects another network, even if its name has dots."""
    assert resolve(directory, "db") == ["10.1.0.3"]
    assert resolve(directory, "db.back.net") == ["10.2.0.3"]


def test_shared_name_rotates_round_robin(directory: DnsDirectory) -> None:
    """Clients use the first address."""
    assert resolve(directory, "www", rotation=0) == ["10.1.0.2", "10.1.0.3"]
    assert resolve(directory, "www", rotation=1) == ["10.1.0.3", "10.1.0.2"]


def test_name_on_unshared_network_is_forwarded(directory: DnsDirectory) -> None:
    assert resolve(directory, "alone") is FORWARD


@pytest.mark.parametrize("kind", [AAAA, MX, HTTPS])
def test_container_name_is_never_forwarded(directory: DnsDirectory, kind: int) -> None:
    """A missing family or another record type gets an empty answer."""
    assert resolve(directory, "db", kind) == []


def test_link_alias_resolves_only_for_the_linking_container(directory: DnsDirectory) -> None:
    """`--link db:sql` on a user-defined network."""
    view = DnsView(networks=VIEW.networks, links={(VIEW.networks[0][0], "sql"): "db"})

    assert resolve(directory, "sql", view=view) == ["10.1.0.3"]
    assert resolve(directory, "sql") is FORWARD


def test_ptr_query_returns_container_and_network_name(directory: DnsDirectory) -> None:
    for name in ("2.0.1.10.in-addr.arpa", "2." + "0." * 28 + "0.d.f.ip6.arpa"):
        packet = answer_query(pack_query(name, PTR), directory, VIEW, 0)
        assert isinstance(packet, bytes)
        assert packet.endswith(b"\x03Web\x09front_net\0")


@pytest.mark.parametrize("name", ["99.0.1.10.in-addr.arpa"])
def test_ptr_query_for_own_subnet_is_never_forwarded(directory: DnsDirectory, name: str) -> None:
    assert resolve(directory, name, PTR) == 3
    assert resolve(directory, "1.1.1.1.in-addr.arpa", PTR) is FORWARD


def test_name_under_own_network_is_never_forwarded(directory: DnsDirectory) -> None:
    """The exception is a network name that may be a top-level domain, such as dev."""
    view = DnsView(networks=(("n1", "front_net"), ("n2", "dev")))

    assert resolve(directory, "gone.front_net", view=view) == 3
    assert resolve(directory, "example.dev", view=view) is FORWARD


def test_internal_network_forwards_no_queries(directory: DnsDirectory) -> None:
    """Queries could exfiltrate data (CVE-2024-29018)."""
    view = DnsView(networks=VIEW.networks, may_forward=False)

    assert resolve(directory, "secret.example.org", view=view) == 2
    assert resolve(directory, "web", view=view) == ["10.1.0.2"]


def test_other_opcodes_and_classes_are_refused(directory: DnsDirectory) -> None:
    update = pack_query("web", flags=0x2800)
    chaos = pack_query("version.bind")[:-2] + b"\0\3"

    for packet, rcode in ((update, 4), (chaos, 5)):
        reply = answer_query(packet, directory, VIEW, 0)
        assert isinstance(reply, bytes)
        assert reply[3] & 15 == rcode


def test_drop_removes_names_aliases_and_addresses(directory: DnsDirectory) -> None:
    directory.drop("c1")

    assert resolve(directory, "web") is FORWARD
    assert resolve(directory, "www") == ["10.1.0.3"]
    assert resolve(directory, "2.0.1.10.in-addr.arpa", PTR) == 3


def test_put_replaces_previous_entries(directory: DnsDirectory) -> None:
    directory.put("c1", {"n1": DnsEntry(("shop",), "10.1.0.2")})

    assert resolve(directory, "web") is FORWARD
    assert resolve(directory, "shop") == ["10.1.0.2"]


@pytest.mark.parametrize(
    ("network", "expected"), [("front_net", "web.front_net"), ("a b", "web"), ("a..b", "web")]
)
def test_invalid_domain_is_omitted_from_ptr_answer(network: str, expected: str) -> None:
    """A network may have any name, but the answer must stay well-formed."""
    names = DnsDirectory()
    names.put("c1", {"n1": DnsEntry(("web",), "10.1.0.2")})

    assert names.reverse_lookup(DnsView(networks=(("n1", network),)), "10.1.0.2") == expected


def test_link_alias_is_known_only_on_its_network() -> None:
    directory = DnsDirectory()
    directory.put("db", {"n1": DnsEntry(names=("db",), ipv4="10.0.1.2", ipv6="")})
    view = DnsView(networks=(("n0", "zero"), ("n1", "one")), links={("n0", "sql"): "db"})

    assert directory.find(view, "sql") == []
    assert [entry.ipv4 for entry in directory.find(view, "db")] == ["10.0.1.2"]


def test_directory_keeps_nothing_of_a_network_without_entries() -> None:
    directory = DnsDirectory()
    directory.put("web", {"gone": DnsEntry(("web",), "10.0.0.2")})

    directory.drop("web")

    assert "gone" not in repr(vars(directory))

"""Parsing and packing of DNS messages."""

from __future__ import annotations

import struct

import pytest
from hypothesis import given
from hypothesis import strategies as st

from engine.networks.core import dns_message
from engine.networks.core.dns_message import (
    AAAA,
    PTR,
    A,
    is_answer_to,
    pack_answer,
    parse_ptr_name,
    parse_query,
    with_id,
)
from tests.unit.engine.networks.core.dns_queries import pack_query

EDNS_4096 = b"\0" + struct.pack("!HHIH", 41, 4096, 0, 0)


def counts(packet: bytes) -> tuple[int, int]:
    """Return (number of answers, the truncation flag)."""
    return struct.unpack_from("!H", packet, 6)[0], packet[2] >> 1 & 1


def test_query_name_is_parsed_in_lower_case() -> None:
    """Names are case-insensitive (RFC 1035 2.3.3)."""
    query = parse_query(pack_query("Web.MyNet"))

    assert query is not None
    assert (query.name, query.qtype, query.is_standard) == ("web.mynet", A, True)


def test_answer_keeps_id_question_and_recursion_desired() -> None:
    """A client discards answers that do not match its query."""
    query_packet = pack_query("web", flags=0x0100)
    query = parse_query(query_packet)
    assert query is not None

    packet = pack_answer(query, ["10.0.0.2"], limit=512)

    assert is_answer_to(packet, query_packet)
    assert packet[2] & 1 == 1
    assert packet.endswith(struct.pack("!HHIH", A, 1, 600, 4) + bytes([10, 0, 0, 2]))


def test_answer_with_another_id_or_question_does_not_match() -> None:
    """Otherwise answers could be spoofed."""
    query_packet = pack_query("web")
    query = parse_query(query_packet)
    assert query is not None
    packet = pack_answer(query, [], limit=512)

    assert not is_answer_to(with_id(packet, 8), query_packet)
    assert not is_answer_to(packet, pack_query("other"))
    assert not is_answer_to(query_packet, query_packet)
    assert not is_answer_to(b"\0\7", query_packet)


def test_answer_is_truncated_to_the_client_limit() -> None:
    """The limit is 512 bytes by RFC 1035, more with EDNS0, and 64 KiB over TCP."""
    addresses = [f"10.0.0.{number}" for number in range(100)]
    plain, edns = parse_query(pack_query("web")), parse_query(pack_query("web", more=EDNS_4096))
    assert plain is not None
    assert edns is not None

    small = pack_answer(plain, addresses, limit=plain.limit)
    large = pack_answer(edns, addresses, limit=edns.limit)

    assert len(small) <= 512
    assert counts(small) == ((512 - 12 - 9) // 16, 1)
    assert counts(large) == (100, 0)
    assert large[-11:-8] == b"\0\0\x29"
    assert counts(pack_answer(plain, addresses, limit=65535)) == (100, 0)


@pytest.mark.parametrize(
    ("name", "address"),
    [
        ("2.0.17.172.in-addr.arpa", "172.17.0.2"),
        ("1." + "0." * 30 + "f.ip6.arpa", "f000::1"),
        ("300.0.17.172.in-addr.arpa", ""),
        ("0.17.172.in-addr.arpa", ""),
        ("g." + "0." * 31 + "ip6.arpa", ""),
        ("example.org", ""),
    ],
)
def test_parse_ptr_name(name: str, address: str) -> None:
    """See RFC 1035 3.5 and RFC 3596 2.5. Other names give "", not an error."""
    assert parse_ptr_name(name) == address


@pytest.mark.parametrize(
    "packet",
    [
        b"",
        b"\0" * 11,
        pack_query("web", flags=0x8100),
        struct.pack("!6H", 7, 0, 2, 0, 0, 0) + pack_query("web")[12:],
        struct.pack("!6H", 7, 0, 0, 0, 0, 0),
        struct.pack("!6H", 7, 0, 1, 0, 0, 0) + b"\xc0\x0c\0\1\0\1",
        pack_query("web")[:-1],
        struct.pack("!6H", 7, 0, 1, 0, 0, 0) + b"\x3fshort\0\0\1\0\1",
        struct.pack("!6H", 7, 0, 1, 0, 0, 0) + (b"\x01a" * 200) + b"\0\0\1\0\1",
    ],
)
def test_malformed_query_is_ignored(packet: bytes) -> None:
    """Cases: too short, a response, several questions, looping pointers, unterminated names."""
    assert parse_query(packet) is None


@given(st.binary(max_size=600))
def test_arbitrary_bytes_never_raise(packet: bytes) -> None:
    query = parse_query(packet)

    if query is not None:
        kind = query.qtype
        records = {A: ["10.0.0.1"], AAAA: ["fd00::1"], PTR: ["web.net"]}.get(kind, [])
        assert is_answer_to(pack_answer(query, records, limit=512), packet)


@pytest.mark.parametrize(
    ("kind", "records"),
    [(A, ["10.0.0.1", "10.0.0.2"]), (AAAA, ["fd00::1"]), (PTR, ["web.net"]), (A, [])],
)
def test_records_of_an_answer_to_an_own_query_are_read_back(kind, records):
    query = parse_query(dns_message.pack_query("web.net", kind))

    assert dns_message.parse_records(pack_answer(query, records, limit=512), kind) == records


@pytest.mark.parametrize("name", ["", "a..b", "x" * 64, "x." * 127 + "x"])
def test_name_that_does_not_fit_gives_no_query(name):
    assert dns_message.pack_query(name, A) is None


@given(st.binary(max_size=60), st.sampled_from([A, AAAA, PTR]))
def test_arbitrary_records_never_raise(record, kind):
    packet = pack_query("web", kind) + b"\xc0\x0c" + kind.to_bytes(2) + record

    assert isinstance(dns_message.parse_records(packet, kind), list)

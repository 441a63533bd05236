"""Parse DNS queries, and build answers.

Supports only what container name resolution needs: one question per message, and A, AAAA and PTR
records. Other queries are forwarded unmodified.
Source:  RFC 1035 section 4, RFC 6891 (EDNS0).
"""

from __future__ import annotations

import struct
from collections.abc import Sequence
from ipaddress import IPv4Address, IPv6Address, ip_address

from msgspec import Struct

A, PTR, AAAA, OPT = 1, 12, 28, 41
CLASS_IN = 1
NO_ERROR, SERVFAIL, NXDOMAIN, NOT_IMPLEMENTED, REFUSED = 0, 2, 3, 4, 5
TTL_S = 600
MAX_TCP_BYTES = 65535

_HEADER = struct.Struct("!6H")
_IS_RESPONSE, _OPCODE_MASK, _TRUNCATED = 0x8000, 0x7800, 0x0200
_OPCODE_STATUS = 0x1000
_RECURSION_DESIRED, _RECURSION_AVAILABLE = 0x0100, 0x0080
_MAX_NAME_BYTES, _MAX_UDP_BYTES, _EDNS_UDP_BYTES = 255, 512, 1232
_QNAME_POINTER = b"\xc0\x0c"  # a pointer to byte 12, where the question's name is
_RECORD_HEADER_BYTES = 12  # the pointer, type, class, TTL and length
_OPT_RECORD = struct.Struct("!BHHIH")


class Query(Struct, frozen=True):
    """A parsed DNS query.

    name:      the queried name in lower case, without the trailing dot.
    question:  the raw bytes of the question section.
    limit:     the maximum size in bytes of a UDP response that the client accepts.
    has_edns:  the client supports EDNS0.
    """

    id: int
    flags: int
    name: str
    qtype: int
    qclass: int
    question: bytes
    limit: int
    has_edns: bool

    @property
    def has_query_opcode(self) -> bool:
        """Whether the opcode is QUERY, as opposed to STATUS, UPDATE and so on."""
        return not self.flags & _OPCODE_MASK

    @property
    def is_standard(self) -> bool:
        """Return whether this is a standard query of class IN."""
        return self.has_query_opcode and self.qclass == CLASS_IN


def pack_status_query(message_id: int) -> bytes:
    """Return a query for the server's status, which a resolver refuses without forwarding it."""
    return (
        _HEADER.pack(message_id, _OPCODE_STATUS, 1, 0, 0, 0)
        + b"\0"
        + struct.pack("!HH", A, CLASS_IN)
    )


def pack_query(name: str, record_type: int) -> bytes | None:
    """Return a standard query; None if the name does not fit into one."""
    packed = name.encode()
    if len(packed) > _MAX_NAME_BYTES - 2 or not all(
        0 < len(label) < 64 for label in packed.split(b".")
    ):
        return None
    return (
        _HEADER.pack(0, 0, 1, 0, 0, 0)
        + _pack_name(name)
        + struct.pack("!HH", record_type, CLASS_IN)
    )


def parse_records(packet: bytes, record_type: int) -> list[str]:
    """Return the addresses or names in a response that `pack_answer` built; [] for another one."""
    question = _parse_name(packet)
    if question is None:
        return []
    records, offset = [], question[1] + 4
    while packet.startswith(_QNAME_POINTER + record_type.to_bytes(2), offset):
        start = offset + _RECORD_HEADER_BYTES
        offset = start + int.from_bytes(packet[start - 2 : start])
        data = packet[start:offset]
        if record_type != PTR and len(data) in (4, 16):
            records.append(str(ip_address(data)))
        elif record_type == PTR and (name := _parse_name(bytes(_HEADER.size) + data)):
            records.append(name[0])
    return records


def parse_query(packet: bytes) -> Query | None:
    """Parse a packet; return None if it is malformed or not a query."""
    if len(packet) < _HEADER.size:
        return None
    message_id, flags, question_count, answer_count, authority_count, additional_count = (
        _HEADER.unpack_from(packet)
    )
    if flags & _IS_RESPONSE or question_count != 1:
        return None
    parsed = _parse_name(packet)
    if parsed is None:
        return None
    name, end = parsed
    if len(packet) < end + 4:
        return None
    qtype, qclass = struct.unpack_from("!HH", packet, end)
    udp_size = 0
    if additional_count and not answer_count and not authority_count:
        udp_size = _parse_edns_size(packet, end + 4)
    return Query(
        message_id,
        flags,
        name,
        qtype,
        qclass,
        packet[_HEADER.size : end + 4],
        max(udp_size, _MAX_UDP_BYTES),
        udp_size > 0,
    )


def pack_answer(
    query: Query, records: Sequence[str] = (), rcode: int = NO_ERROR, *, limit: int
) -> bytes:
    """Build a response with these records, truncated to `limit` bytes.

    `records` are IP addresses for A and AAAA queries, and names for PTR queries.
    """
    packed_records = [_pack_record(query.qtype, record) for record in records]
    opt_record = _OPT_RECORD.pack(0, OPT, _EDNS_UDP_BYTES, 0, 0) if query.has_edns else b""
    free_bytes = limit - _HEADER.size - len(query.question) - len(opt_record)
    record_count = len(packed_records)
    while record_count and sum(map(len, packed_records[:record_count])) > free_bytes:
        record_count -= 1
    flags = (
        _IS_RESPONSE | (query.flags & (_OPCODE_MASK | _RECURSION_DESIRED)) | _RECURSION_AVAILABLE
    )
    if record_count < len(packed_records):
        flags |= _TRUNCATED
    header = _HEADER.pack(query.id, flags | rcode, 1, record_count, 0, len(opt_record) > 0)
    return b"".join((header, query.question, *packed_records[:record_count], opt_record))


def with_id(packet: bytes, message_id: int) -> bytes:
    """Return a copy of the message with its id replaced."""
    return message_id.to_bytes(2) + packet[2:]


def is_answer_to(packet: bytes, query_packet: bytes) -> bool:
    """Return whether `packet` is a response with the same id and question as `query_packet`.

    A response without a question section also matches, since servers may omit it on errors.
    """
    if len(packet) < _HEADER.size or packet[:2] != query_packet[:2]:
        return False
    _, flags, question_count, _, _, _ = _HEADER.unpack_from(packet)
    if not flags & _IS_RESPONSE:
        return False
    parsed = _parse_name(query_packet)
    assert parsed is not None, "the query was parsed before"
    end = parsed[1] + 4
    return (
        not question_count
        or packet[_HEADER.size : end].lower() == query_packet[_HEADER.size : end].lower()
    )


def get_rcode(packet: bytes) -> int:
    """Return the RCODE of a response."""
    return packet[3] & 0x0F


def parse_ptr_name(name: str) -> str:
    """Return the address in a PTR query, "" if there is none."""
    labels = name.split(".")
    try:
        if name.endswith(".in-addr.arpa") and len(labels) == 6:
            return str(IPv4Address(".".join(reversed(labels[:4]))))
        if name.endswith(".ip6.arpa") and len(labels) == 34:
            return str(IPv6Address(int("".join(reversed(labels[:32])), 16)))
    except ValueError:
        pass
    return ""


def _parse_name(packet: bytes) -> tuple[str, int] | None:
    """Return the question's name and its end position; None if malformed."""
    offset = _HEADER.size
    labels: list[bytes] = []
    limit = min(len(packet), offset + _MAX_NAME_BYTES)
    while offset < limit:
        length = packet[offset]
        offset += 1
        if not length:
            return b".".join(labels).decode("latin-1").lower(), offset
        # Lengths above 63 mark compression pointers, which are invalid in the first name.
        if length > 63 or offset + length > limit:
            return None
        labels.append(packet[offset : offset + length])
        offset += length
    return None


def _parse_edns_size(packet: bytes, offset: int) -> int:
    """Return the UDP payload size from the EDNS0 OPT record at `offset`, or 0 if there is none."""
    if len(packet) < offset + _OPT_RECORD.size:
        return 0
    root, record_type, size, _, _ = _OPT_RECORD.unpack_from(packet, offset)
    return max(size, _MAX_UDP_BYTES) if not root and record_type == OPT else 0


def _pack_record(record_type: int, value: str) -> bytes:
    data = _pack_name(value) if record_type == PTR else ip_address(value).packed
    return _QNAME_POINTER + struct.pack("!HHIH", record_type, CLASS_IN, TTL_S, len(data)) + data


def _pack_name(name: str) -> bytes:
    labels = [label.encode("latin-1", "replace")[:63] for label in name.split(".")]
    return b"".join(bytes([len(label)]) + label for label in labels) + b"\0"

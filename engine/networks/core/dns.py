"""The logic of the embedded DNS server: answer a query locally, or decide to forward it."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Mapping
from ipaddress import ip_address, ip_network

from msgspec import Struct

from engine.networks.core.dns_message import (
    AAAA,
    MAX_TCP_BYTES,
    NOT_IMPLEMENTED,
    NXDOMAIN,
    PTR,
    REFUSED,
    SERVFAIL,
    A,
    Query,
    pack_answer,
    parse_ptr_name,
    parse_query,
)

ADDRESS = "127.0.0.11"
TASKS_PREFIX = "tasks."

# Matches DNS labels that could be public top-level domains. Queries for unknown names in such a
# domain are forwarded, even if a network has the same name as the domain.
_POSSIBLE_TLD = re.compile(r"[a-z]{2,63}|xn--[a-z0-9-]+")
# Network names that are usable as a domain suffix. Longer names might not fit into a response.
_DOMAIN_SUFFIX = re.compile(r"[A-Za-z0-9_-]{1,63}(\.[A-Za-z0-9_-]{1,63})?")


class Forward:
    """The decision to forward a query to the upstream servers."""


FORWARD = Forward()


class DnsEntry(Struct, frozen=True):
    """A container's names and addresses on one network. The primary name comes first.

    Names are case-insensitive; a missing address is "". If `has_ptr_record` is set, reverse (PTR)
    lookups of the addresses return the primary name.
    """

    names: tuple[str, ...]
    ipv4: str = ""
    ipv6: str = ""
    has_ptr_record: bool = True


class DnsView(Struct, frozen=True, kw_only=True):
    """The names that one container can resolve.

    `networks` holds (id, name) pairs in search order. `links` maps (network id, `--link` alias) to
    the target's name, in lower case. `subnets` holds the CIDRs of the container's networks.
    `may_forward` is False if all its networks are internal, to prevent data exfiltration over DNS
    (CVE-2024-29018). `stack` is a task's stack, in lower case.
    """

    networks: tuple[tuple[str, str], ...]
    subnets: tuple[str, ...] = ()
    links: dict[tuple[str, str], str] = {}
    may_forward: bool = True
    stack: str = ""


class DnsDirectory:
    """The DNS entries of all networks.

    Each change increments `generation`, and calls `on_change`.
    Entries are stored under a key, which `put` and `drop` take as `container_id`. The key of a
    local container is its id. Keys for overlay network members and services are prefixed with the
    network id and a slash.
    """

    def __init__(self) -> None:
        self.generation = 0
        self.on_change: Callable[[], None] = lambda: None
        self._restored_keys: set[str] = set()
        self._names: dict[str, dict[str, dict[str, DnsEntry]]] = {}
        self._addresses: dict[str, dict[str, str]] = {}
        self._entries: dict[str, dict[str, DnsEntry]] = {}

    def put(self, container_id: str, entries: dict[str, DnsEntry]) -> None:
        """Replace a container's entries; `entries` is keyed by network id."""
        self.drop(container_id)
        self._entries[container_id] = entries
        for network_id, entry in entries.items():
            for name in entry.names:
                names = self._names.setdefault(network_id, {})
                names.setdefault(name.lower(), {})[container_id] = entry
            if entry.names and entry.has_ptr_record:
                addresses = self._addresses.setdefault(network_id, {})
                addresses.update(dict.fromkeys(_iter_addresses(entry), entry.names[0]))

    def drop(self, container_id: str) -> None:
        """Delete a container's entries, if it has any."""
        self.generation += 1
        self.on_change()
        self._restored_keys.discard(container_id)
        for network_id, entry in self._entries.pop(container_id, {}).items():
            names = self._names.get(network_id, {})
            for name in {name.lower() for name in entry.names}:
                del names[name][container_id]
                if not names[name]:
                    del names[name]
            addresses = self._addresses.get(network_id, {})
            for address in _iter_addresses(entry) if entry.has_ptr_record else ():
                if entry.names and addresses.get(address) == entry.names[0]:
                    del addresses[address]
            if not names:  # the network may be gone for good
                self._names.pop(network_id, None)
                self._addresses.pop(network_id, None)

    def get_entries(self) -> dict[str, dict[str, DnsEntry]]:
        """Return all entries by key and network id. Do not mutate or retain the result."""
        return self._entries

    def restore_overlay_entries(self, entries: Mapping[str, dict[str, DnsEntry]]) -> None:
        """Restore overlay entries after a restart, and serve them until `drop_restored` runs."""
        for key, by_network in entries.items():
            if "/" in key:
                self.put(key, by_network)
                self._restored_keys.add(key)

    def drop_restored(self, network_id: str) -> None:
        """Delete a network's restored entries that have not been refreshed by `put`."""
        for key in [key for key in self._restored_keys if key.startswith(f"{network_id}/")]:
            self.drop(key)

    def has(self, key: str, network_id: str, entry: DnsEntry) -> bool:
        """Return whether this entry is stored under `key` on a network, for all of its names."""
        names = self._names.get(network_id, {})
        return all(names.get(name.lower(), {}).get(key) == entry for name in entry.names)

    def find(self, view: DnsView, query: str) -> list[DnsEntry]:
        """Search the networks in order, and return the entries of the first match for a name.

        A service of the task's own stack comes first, by its full name: on a shared network, its
        short name may be missing, or belong to other stacks too.
        """
        first: list[DnsEntry] = []
        for network_id, network_name in view.networks:
            name = view.links.get((network_id, query), query)
            names = self._names.get(network_id, {})
            if name not in names:
                name = name.removesuffix(f".{network_name.lower()}") or name
            if view.stack and (own := names.get(_qualify(view.stack, name))):
                return [*own.values()]
            first = first or [*names.get(name, {}).values()]
        return first

    def reverse_lookup(self, view: DnsView, address: str) -> str:
        """Return the primary name for an IP address, or "" if there is none.

        The network's name is appended if it is a valid domain suffix.
        """
        for network_id, network_name in view.networks:
            name = self._addresses.get(network_id, {}).get(address)
            if name:
                return f"{name}.{network_name}" if _DOMAIN_SUFFIX.fullmatch(network_name) else name
        return ""


def _qualify(stack: str, name: str) -> str:
    """Return the full name of a stack's service, or of its tasks, given the name in its file."""
    prefix = TASKS_PREFIX if name.startswith(TASKS_PREFIX) else ""
    return f"{prefix}{stack}_{name.removeprefix(prefix)}"


def answer_query(
    packet: bytes, directory: DnsDirectory, view: DnsView, rotation: int, *, over_tcp: bool = False
) -> bytes | Forward | None:
    """Return the response to a query, FORWARD to send it upstream, or None if it is malformed.

    If a name has several addresses, `rotation` selects the first one (round robin). Queries for a
    container's name are never forwarded: a missing record type gets an empty (NODATA) answer.
    """
    query = parse_query(packet)
    if query is None:
        return None
    limit = MAX_TCP_BYTES if over_tcp else query.limit
    if not query.is_standard:
        rcode = REFUSED if query.has_query_opcode else NOT_IMPLEMENTED
        return pack_answer(query, rcode=rcode, limit=limit)
    if query.qtype == PTR:
        records = _find_ptr_records(query, directory, view)
    else:
        records = _find_address_records(query, directory, view)
    if records is not None:
        first_index = rotation % len(records) if records else 0
        return pack_answer(query, records[first_index:] + records[:first_index], limit=limit)
    if _is_local_zone(query, view):
        return pack_answer(query, rcode=NXDOMAIN, limit=limit)
    if not view.may_forward:
        return pack_answer(query, rcode=SERVFAIL, limit=limit)
    return FORWARD


def error_response(packet: bytes, rcode: int = SERVFAIL) -> bytes:
    """Return a response with an error code, SERVFAIL by default."""
    query = parse_query(packet)
    assert query is not None, "only parsed queries are forwarded"
    return pack_answer(query, rcode=rcode, limit=query.limit)


def _find_address_records(query: Query, directory: DnsDirectory, view: DnsView) -> list[str] | None:
    entries = directory.find(view, query.name)
    if not entries:
        return None
    if query.qtype == A:
        return list(dict.fromkeys(entry.ipv4 for entry in entries if entry.ipv4))
    if query.qtype == AAAA:
        return list(dict.fromkeys(entry.ipv6 for entry in entries if entry.ipv6))
    return []


def _find_ptr_records(query: Query, directory: DnsDirectory, view: DnsView) -> list[str] | None:
    address = parse_ptr_name(query.name)
    name = directory.reverse_lookup(view, address) if address else ""
    return [name] if name else None


def _is_local_zone(query: Query, view: DnsView) -> bool:
    """Return whether a query is for an address or a name within the container's networks."""
    address = parse_ptr_name(query.name) if query.qtype == PTR else ""
    if address:
        parsed = ip_address(address)
        return any(parsed in ip_network(subnet) for subnet in view.subnets)
    _, dot, suffix = query.name.rpartition(".")
    return bool(dot) and any(
        suffix == network_name.lower() and not _POSSIBLE_TLD.fullmatch(suffix)
        for _, network_name in view.networks
    )


def _iter_addresses(entry: DnsEntry) -> Iterable[str]:
    return (address for address in (entry.ipv4, entry.ipv6) if address)


# The capacity of `AnswerCache`. It can be small, since containers repeat the same few queries.

MAX_CACHED_ANSWERS = 256


class AnswerCache:
    """Caches one container's UDP responses until the directory or the container's view changes.

    Responses with several addresses are not cached, because their order rotates (round robin).
    """

    def __init__(self) -> None:
        self._answers: dict[bytes, bytes] = {}
        self._generation = -1
        self._view: DnsView | None = None

    def answer(
        self,
        packet: bytes,
        directory: DnsDirectory,
        view: DnsView,
        rotation: int,
        *,
        over_tcp: bool = False,
    ) -> bytes | Forward | None:
        """Answer a query from the cache if possible, and otherwise with `dns.answer_query`."""
        if over_tcp:
            return answer_query(packet, directory, view, rotation, over_tcp=True)
        if directory.generation != self._generation or view is not self._view:
            self._answers.clear()
            self._generation, self._view = directory.generation, view
        key = packet[2:]  # the query without its 2-byte message id
        cached = self._answers.get(key)
        if cached is not None:
            return packet[:2] + cached
        reply = answer_query(packet, directory, view, rotation)
        if isinstance(reply, bytes) and reply == answer_query(
            packet, directory, view, rotation + 1
        ):
            if len(self._answers) >= MAX_CACHED_ANSWERS:
                self._answers.clear()
            self._answers[key] = reply[2:]
        return reply

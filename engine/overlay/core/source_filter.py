"""The nftables table that drops packets with a spoofed source address at an overlay's bridge.

The managers assign each container's addresses. If a container sends from another container's
address, or claims it by ARP or neighbour discovery, the packet is dropped at its veth, so it cannot
hijack traffic on any node. Packets from a tunnel were checked by the sending node.

Source addresses outside the network's subnets are allowed, so that a container can be a router.

The table has these sets, in which "link" is the name of a container's veth on the bridge:

    own4, own6   link . MAC . address    permitted sources; own6 includes the link-local address
    claims6      link . address          addresses that a link may advertise in NDP, as integers
    serving      link                    links that may accept but not initiate connections

The bridge carries IPv4, IPv6 and ARP only. VLAN-tagged frames are filtered by their payload.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from ipaddress import IPv6Address, ip_address

from msgspec import Struct

from engine.networks.core.nft_batch import BRIDGE, NftBatch, replace_table_script
from engine.overlay.core.overlay import format_differences
from skep.api.addresses import get_ip_version

TABLE = "skep-sources"
NODES_ETHER_TYPE = 0x88B5
"""Marks the frames that daemons exchange through a tunnel. IEEE 802 reserves it for local use."""

_LINK_LOCAL = "fe80::/10"
# ICMPv6 (protocol 58) is matched with `meta`, because nft's `icmpv6` match misses VLAN-tagged
# frames. Types 134, 136 and 137 are router advertisement, neighbour advertisement and redirect.
# The `opening` chain drops TCP SYNs, SCTP INITs, and TCP fragments, which could hide a SYN.
_CONTENT = """
set own4 {{ type ifname . ether_addr . ipv4_addr; }}
set own6 {{ type ifname . ether_addr . ipv6_addr; }}
set claims6 {{ typeof iifname . @th,64,128; }}
set serving {{ type ifname; }}
chain arriving {{
    type filter hook prerouting priority 0; policy accept;
    meta protocol {nodes_ether_type:#x} drop
    iifname "vx*" accept
    iifname @serving jump opening
    iifname . ether saddr . ip saddr @own4 accept
    meta protocol ip6 meta l4proto 58 @th,0,8 {{ 134, 136, 137 }} goto claims
    iifname . ether saddr . ip6 saddr @own6 accept
    iifname . arp saddr ether . arp saddr ip @own4 accept
    {external_rules}
    counter drop
}}
chain opening {{
    meta l4proto 6 @th,104,8 & 0x12 == 0x02 counter drop
    meta l4proto 132 @th,96,8 1 counter drop
    ip protocol 6 ip frag-off & 0x3fff != 0 counter drop
    meta l4proto 6 exthdr frag exists counter drop
}}
chain claims {{
    @th,0,8 136 iifname . @th,64,128 @claims6 accept
    counter drop
}}
"""
_ACCEPT_ALL = {
    4: ("meta protocol ip accept", "ether type arp accept"),
    6: ("meta protocol ip6 accept",),
}
_ACCEPT_EXCEPT = {
    4: ("ip saddr != {{ {0} }} accept", "arp saddr ip != {{ {0} }} accept"),
    6: ("ip6 saddr != {{ {0} }} accept",),
}


class PermittedSource(Struct, frozen=True):
    """A container's MAC address and IP addresses (without prefix length) on a network.

    If `may_connect` is False, the container can accept connections but cannot initiate them.
    """

    mac: str
    addresses: tuple[str, ...]
    may_connect: bool = True


class SourceFilter:
    """The table of one network. Methods return an nft script, or "" if nothing changes.

    Each change is recorded as applied. If its script fails, call `rebuild`.
    """

    def __init__(self, subnets: Iterable[str]) -> None:
        self._subnets = tuple(subnets)
        self._elements: dict[str, list[tuple[str, str]]] = {}
        self._sources: dict[str, PermittedSource] = {}

    def rebuild(self, sources: Mapping[str, PermittedSource]) -> str:
        """Return the script that replaces the whole table."""
        self._elements, self._sources = {}, {}
        content = _CONTENT.format(
            nodes_ether_type=NODES_ETHER_TYPE,
            external_rules="\n    ".join(self._build_external_source_rules()),
        )
        return replace_table_script(TABLE, content, self.update(sources), family=BRIDGE)

    def update(self, sources: Mapping[str, PermittedSource]) -> str:
        """Return the script that sets the permitted sources, which are keyed by veth name."""
        batch = NftBatch(TABLE, BRIDGE)
        for link, source in list(self._sources.items()):
            if sources.get(link) != source:
                del self._sources[link]
                for set_name, element in self._elements.pop(link):
                    batch.delete(set_name, element)
        for link, source in sources.items():
            if link not in self._sources:
                self._sources[link] = source
                self._elements[link] = list(_build_elements(link, source))
                for set_name, element in self._elements[link]:
                    batch.add(set_name, element)
        return batch.script()

    def diff(self, kernel_elements: Iterable[str]) -> list[str]:
        """Return a line for each missing or unexpected element.

        `kernel_elements` are written as nft prints them, each prefixed with its set's name.
        """
        actual = {_canonicalize(line) for line in kernel_elements}
        desired = {
            _canonicalize(f"{set_name} {element}")
            for elements in self._elements.values()
            for set_name, element in elements
        }
        return format_differences(desired, actual)

    def _build_external_source_rules(self) -> Iterable[str]:
        """Return the rules for packets from outside the network's subnets."""
        for version, rules in _ACCEPT_EXCEPT.items():
            subnets = [
                subnet
                for subnet in self._subnets
                if get_ip_version(subnet.partition("/")[0]) == version
            ]
            if version == 6:
                subnets.append(_LINK_LOCAL)
            for accept_except, accept_all in zip(rules, _ACCEPT_ALL[version], strict=True):
                yield accept_except.format(", ".join(subnets)) if subnets else accept_all


def _canonicalize(element: str) -> str:
    """Return an element in canonical form, regardless of how nft formats names and numbers."""
    *leading_parts, last = element.replace('"', "").split(" . ")
    if element.startswith("claims6"):
        last = str(IPv6Address(int(last, 0)))
    return " . ".join([*leading_parts, last])


def derive_link_local(mac: str) -> str:
    """Return the link-local IPv6 address for a MAC address (RFC 4291, modified EUI-64)."""
    raw = bytes.fromhex(mac.replace(":", ""))
    interface_id = bytes([raw[0] ^ 2]) + raw[1:3] + b"\xff\xfe" + raw[3:]
    return str(IPv6Address(b"\xfe\x80" + bytes(6) + interface_id))


def _build_elements(link: str, source: PermittedSource) -> Iterable[tuple[str, str]]:
    name = f'"{link}"'
    if not source.may_connect:
        yield "serving", name
    for address in source.addresses:
        if get_ip_version(address) == 4:
            yield "own4", f"{name} . {source.mac} . {address}"
    ipv6_addresses = [address for address in source.addresses if get_ip_version(address) == 6]
    for address in [*ipv6_addresses, derive_link_local(source.mac)] if ipv6_addresses else []:
        yield "own6", f"{name} . {source.mac} . {address}"
        yield "claims6", f"{name} . {int(ip_address(address)):#034x}"

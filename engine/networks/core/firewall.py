"""Build the nft scripts for the engine's firewall table, its networks and its published ports.

Networks and published ports are elements of sets and maps, not rules. Adding or removing one is a
small transaction, and the cost per packet does not grow with their number. Lookups dominate that
cost, so packets that involve none of our bridges pass after a single lookup of the interface name.
The chains, in the order in which a packet traverses them:
    raw          blocks containers from the host's 127.0.0.0/8 (despite route_localnet) and VXLAN
                 ports, and containers on isolated networks from all host addresses
    prerouting   applies DNAT to packets for published ports on a local address
    output       applies the same DNAT to locally generated packets
    forward      lets a packet into a bridge only if it belongs to an established connection or is
                 for a published port, unless the network's gateway mode is `nat-unprotected`;
                 blocks containers from the VXLAN ports of other nodes
    postrouting  masquerades outgoing container traffic, hairpin traffic, and clients from a subnet
                 that the container would route to another interface
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Sequence, Set
from ipaddress import ip_address, ip_network

from msgspec import Struct
from msgspec.structs import replace

from engine.networks.core.nft_batch import NftBatch, replace_table_script

WILDCARDS = ("0.0.0.0", "::")  # noqa: S104  (only compared here; no socket is bound)
FAMILIES = frozenset({4, 6})
# Protocols that the userland proxy can forward where NAT is not possible.
PROXIED_PROTOCOLS = ("tcp", "udp")

# The set `talkative` holds the bridges that allow inter-container communication (`enable_icc`).
# `open4` and `open6` hold the container ports that are reachable without NAT, on routed networks.
_TABLE = """
map publish4 { type inet_proto . ipv4_addr . inet_service : ipv4_addr . inet_service; }
map publish4_any { type inet_proto . inet_service : ipv4_addr . inet_service; }
map publish6 { type inet_proto . ipv6_addr . inet_service : ipv6_addr . inet_service; }
map publish6_any { type inet_proto . inet_service : ipv6_addr . inet_service; }
set open4 { type inet_proto . ipv4_addr . inet_service; }
set open6 { type inet_proto . ipv6_addr . inet_service; }
set bridges { type ifname; }
set internal { type ifname; }
set isolated4 { type ifname; }
set isolated6 { type ifname; }
set unprotected4 { type ifname; }
set unprotected6 { type ifname; }
set talkative { type ifname . ifname; }
set local4 { type ipv4_addr . ifname; flags interval; }
set local6 { type ipv6_addr . ifname; flags interval; }
set clients4 { type ipv4_addr . ipv4_addr; flags interval; }
set clients6 { type ipv6_addr . ipv6_addr; flags interval; }
set tunnel_ports { type inet_service; }
set masquerade4 { type ipv4_addr; flags interval; }
set masquerade6 { type ipv6_addr; flags interval; }
chain raw {
    type filter hook prerouting priority raw; policy accept;
    iifname != @bridges return
    ip daddr 127.0.0.0/8 drop
    iifname @isolated4 meta nfproto ipv4 fib daddr type local drop
    iifname @isolated6 meta nfproto ipv6 fib daddr type local drop
    udp dport @tunnel_ports fib daddr type local counter drop
}
chain publish {
    meta nfproto ipv4 meta l4proto { tcp, udp, sctp } dnat ip to meta l4proto . ip daddr . th dport map @publish4
    meta nfproto ipv4 meta l4proto { tcp, udp, sctp } dnat ip to meta l4proto . th dport map @publish4_any
    meta nfproto ipv6 meta l4proto { tcp, udp, sctp } dnat ip6 to meta l4proto . ip6 daddr . th dport map @publish6
    meta nfproto ipv6 meta l4proto { tcp, udp, sctp } dnat ip6 to meta l4proto . th dport map @publish6_any
}
chain prerouting {
    type nat hook prerouting priority dstnat; policy accept;
    ip daddr 127.0.0.0/8 return
    fib daddr type local jump publish
}
chain output {
    type nat hook output priority -100; policy accept;
    ip6 daddr ::1 return
    fib daddr type local jump publish
}
chain outwards {
    iifname @bridges udp dport @tunnel_ports counter drop
}
chain forward {
    type filter hook forward priority filter; policy accept;
    iifname . oifname @talkative accept
    iifname @internal drop
    oifname @internal drop
    oifname != @bridges goto outwards
    ct state established,related accept
    ct status dnat accept
    oifname @unprotected4 meta nfproto ipv4 accept
    oifname @unprotected6 meta nfproto ipv6 accept
    meta nfproto ipv4 meta l4proto { tcp, udp, sctp } meta l4proto . ip daddr . th dport @open4 accept
    meta nfproto ipv6 meta l4proto { tcp, udp, sctp } meta l4proto . ip6 daddr . th dport @open6 accept
    drop
}
chain postrouting {
    type nat hook postrouting priority srcnat; policy accept;
    ct status dnat ip saddr . oifname @local4 masquerade
    ct status dnat ip6 saddr . oifname @local6 masquerade
    ct status dnat ip saddr 127.0.0.0/8 oifname @bridges masquerade
    ct status dnat ip daddr . ip saddr @clients4 masquerade
    ct status dnat ip6 daddr . ip6 saddr @clients6 masquerade
    ip saddr . oifname @local4 return
    ip6 saddr . oifname @local6 return
    ip saddr @masquerade4 masquerade
    ip6 saddr @masquerade6 masquerade
}
"""  # noqa: E501  (each rule must fit on one line)


class PortMapping(Struct, frozen=True):
    """A port mapping from a host port to a container port. Addresses are in canonical form.

    A `host_ip` of "0.0.0.0" or "::" means all host addresses. A `host_port` of 0 is used on a
    routed network, where the container's own address is reachable from outside. NAT cannot
    translate between IPv4 and IPv6, so the userland proxy forwards mixed-family mappings.
    """

    protocol: str
    host_ip: str
    host_port: int
    container_ip: str
    container_port: int


def is_handled_by_nftables(mapping: PortMapping) -> bool:
    """Return whether nftables handles a published port, rather than only the userland proxy."""
    is_mixed = (":" in mapping.host_ip) != (":" in mapping.container_ip)
    return not mapping.host_port or not is_mixed


def is_proxied(mapping: PortMapping, families: Collection[int] = FAMILIES) -> bool:
    """Return whether some clients need the userland proxy, because NAT cannot serve them.

    NAT cannot serve clients whose IP family differs from the container's, or clients on ::1, which
    is not routed. `families` lists the IP versions that the firewall covers; the rest are proxied.
    """
    may_proxy = mapping.host_port and mapping.protocol in PROXIED_PROTOCOLS
    is_ipv6 = ":" in mapping.host_ip
    return bool(may_proxy) and (is_ipv6 or 4 not in families or not is_handled_by_nftables(mapping))


def select_container_ip(host_ip: str, ipv4: str, ipv6: str) -> str:
    """Return the container address for a host IP, preferring the same IP family."""
    return (ipv6 or ipv4) if ":" in host_ip else (ipv4 or ipv6)


def retarget_mapping(mapping: PortMapping, ipv4: str, ipv6: str) -> PortMapping | None:
    """Return a port mapping that forwards to the container's new address.

    `ipv4` or `ipv6` is "" if the container has no such address. Returns None if neither is usable.
    """
    if mapping.host_port:
        address = select_container_ip(mapping.host_ip, ipv4, ipv6)
    else:
        address = ipv6 if ":" in mapping.container_ip else ipv4
    updated = replace(mapping, container_ip=address)
    return updated if address and (is_handled_by_nftables(updated) or is_proxied(updated)) else None


class NetworkRules(Struct, frozen=True, kw_only=True):
    """The firewall configuration of a network. Subnets are in CIDR form.

    The following fields list the IP versions (4, 6) that use each gateway mode:

    routed:       packets keep the container's address, without NAT.
    unprotected:  every container port is open to any host that has a route to it.
    isolated:     containers cannot reach the host.
    """

    bridge: str
    subnets: tuple[str, ...]
    is_masqueraded: bool = True
    is_internal: bool = False
    allows_icc: bool = True
    routed: tuple[int, ...] = ()
    unprotected: tuple[int, ...] = ()
    isolated: tuple[int, ...] = ()


class MasqueradedClients(Struct, frozen=True):
    """A client subnet that is masqueraded when it connects to a container's published ports."""

    container_ip: str
    subnet: str


def masqueraded_clients_script(
    table: str, before: Set[MasqueradedClients], after: Set[MasqueradedClients]
) -> str:
    """Return the script that updates the masqueraded clients, or "" if nothing changes."""
    batch = NftBatch(table)
    for apply, changed_clients in ((batch.delete, before - after), (batch.add, after - before)):
        for clients in changed_clients:
            family = ip_address(clients.container_ip).version
            apply(f"clients{family}", f"{clients.container_ip} . {clients.subnet}")
    return batch.script()


def table_script(
    table: str,
    networks: Iterable[NetworkRules],
    mappings: Sequence[PortMapping],
    tunnel_ports: Iterable[int] = (),
    families: Collection[int] = FAMILIES,
) -> str:
    """Return the script that recreates the table with exactly the given networks and ports.

    The table does not filter or translate packets whose IP version is not in `families`.
    """
    elements = (_format_network_elements("add", table, rules) for rules in networks)
    tunnel_port_commands = tunnel_ports_script(table, tunnel_ports)
    bypass_rules = "".join(
        f"    meta nfproto ipv{version} accept\n" for version in FAMILIES - {*families}
    )
    content = re.sub(r"(?m)^    type .*\n", rf"\g<0>{bypass_rules}", _TABLE)
    return replace_table_script(
        table, content, *elements, tunnel_port_commands, publish_script(table, mappings)
    )


def tunnel_ports_script(table: str, ports: Iterable[int]) -> str:
    """Return the script that sets the VXLAN ports which containers must not send to.

    VXLAN has no authentication, so a container that can send raw packets could pose as a node.
    Traffic between containers of one bridge is not restricted.
    """
    add_commands = [f"add element inet {table} tunnel_ports {{ {port} }}" for port in sorted(ports)]
    return "\n".join([f"flush set inet {table} tunnel_ports", *add_commands])


def add_network_script(table: str, rules: NetworkRules) -> str:
    """Return the script that adds a network."""
    return _format_network_elements("add", table, rules)


def remove_network_script(table: str, rules: NetworkRules) -> str:
    """Return the script that removes a network, whether it exists or not.

    It adds the elements first, since the deletion of a missing element would fail.
    """
    add_commands = _format_network_elements("add", table, rules)
    return f"{add_commands}\n{_format_network_elements('delete', table, rules)}"


def publish_script(table: str, mappings: Iterable[PortMapping]) -> str:
    """Return the script that publishes ports, or "". It fails if a port is already mapped."""
    return "\n".join(
        f"create element inet {table} {_get_map_name(mapping)} "
        f"{{ {_format_key(mapping)}{_format_target(mapping)} }}"
        for mapping in mappings
        if is_handled_by_nftables(mapping)
    )


def unpublish_script(table: str, mappings: Iterable[PortMapping]) -> str:
    """Return the script that removes port mappings from the table, or "" if there are none."""
    return "\n".join(
        f"delete element inet {table} {_get_map_name(mapping)} {{ {_format_key(mapping)} }}"
        for mapping in mappings
        if is_handled_by_nftables(mapping)
    )


def _format_network_elements(command: str, table: str, rules: NetworkRules) -> str:
    bridge = f'"{rules.bridge}"'
    elements = [("bridges", bridge)]
    if rules.allows_icc:
        elements.append(("talkative", f"{bridge} . {bridge}"))
    if rules.is_internal:
        elements.append(("internal", bridge))
    elements += [(f"unprotected{family}", bridge) for family in rules.unprotected]
    elements += [(f"isolated{family}", bridge) for family in rules.isolated]
    for subnet in rules.subnets:
        family = ip_network(subnet).version
        elements.append((f"local{family}", f"{subnet} . {bridge}"))
        if rules.is_masqueraded and not rules.is_internal and family not in rules.routed:
            elements.append((f"masquerade{family}", subnet))
    return "\n".join(
        f"{command} element inet {table} {set_name} {{ {element} }}"
        for set_name, element in elements
    )


def _get_map_name(mapping: PortMapping) -> str:
    family = ip_address(mapping.container_ip).version
    if not mapping.host_port:
        return f"open{family}"
    return f"publish{family}{'_any' if mapping.host_ip in WILDCARDS else ''}"


def _format_key(mapping: PortMapping) -> str:
    if not mapping.host_port:
        return f"{mapping.protocol} . {mapping.container_ip} . {mapping.container_port}"
    host_part = "" if mapping.host_ip in WILDCARDS else f"{mapping.host_ip} . "
    return f"{mapping.protocol} . {host_part}{mapping.host_port}"


def _format_target(mapping: PortMapping) -> str:
    if not mapping.host_port:
        return ""
    return f" : {mapping.container_ip} . {mapping.container_port}"

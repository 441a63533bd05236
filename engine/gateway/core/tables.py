"""The nftables tables that redirect connections to the gateway, and isolate its networks.

Each map and set exists for IPv4 and for IPv6. In nftables syntax, `.` concatenates the parts of a
key. These are the IPv4 elements, by network namespace (a client is a container):

    in a client     routes4   VIP . port -> the gateway's address . the route's port
                    held4     VIP . port whose SYNs are dropped (held) until the gateway is ready
    on the host     routes4   a published port, or port 80 or 443 -> the gateway's address . port
    in the gateway  open4     address . port that accepts connections

DNAT applies only once per connection, and these tables run before the L4 load balancer.
A service without an element here therefore falls back to that load balancer.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Final

from msgspec import Struct

from engine.gateway.core.plan import RoutePlan
from engine.networks.core.nft_batch import NftBatch, replace_table_script
from engine.overlay.core.port_subnets import (
    format_subnet_rules,
    format_subnet_sets,
    list_subnet_elements,
)
from skep.api.addresses import get_ip_version

Elements = Mapping[tuple[str, str], str]
"""Maps (map or set name, key) to the element's value, which is "" for set elements."""

HOLD_TIMEOUT_S: Final = 10
# `docker_gwbridge` is the first network that the sandbox joins, so its interface is always eth0.
_GWBRIDGE_LINK: Final = "eth0"


class GatewayTable(Struct, frozen=True):
    """An nftables table with fixed rules and dynamic sets and maps. Methods return nft scripts."""

    name: str
    content: str

    def rebuild(self, elements: Elements) -> str:
        """Return the script that replaces the whole table."""
        return replace_table_script(self.name, self.content, self.update({}, elements))

    def update(self, before: Elements, after: Elements) -> str:
        """Return the script that changes the elements from `before` to `after`; "" if unchanged."""
        batch = NftBatch(self.name)
        for element, value in before.items():
            if after.get(element) != value:
                batch.delete(*element)
        for (set_name, key), value in after.items():
            if before.get((set_name, key)) != value:
                batch.add(set_name, f"{key} : {value}" if value else key)
        return batch.script()


CLIENT_TABLE: Final = GatewayTable(
    "skep-gateway",
    """
map routes4 { type ipv4_addr . inet_service : ipv4_addr . inet_service; }
map routes6 { type ipv6_addr . inet_service : ipv6_addr . inet_service; }
chain output {
    type nat hook output priority -120; policy accept;
    tcp flags & (fin | syn | rst | ack) != syn return
    dnat ip to ip daddr . tcp dport map @routes4
    dnat ip6 to ip6 daddr . tcp dport map @routes6
}
""",
)
# Dropping a SYN only delays the client, which resends it. Elements expire even if the daemon dies.
HOLD_TABLE: Final = GatewayTable(
    "skep-gateway-hold",
    f"""
set held4 {{ type ipv4_addr . inet_service; timeout {HOLD_TIMEOUT_S}s; }}
set held6 {{ type ipv6_addr . inet_service; timeout {HOLD_TIMEOUT_S}s; }}
chain output {{
    type nat hook output priority -115; policy accept;
    ip daddr . tcp dport @held4 drop
    ip6 daddr . tcp dport @held6 drop
}}
""",
)
_HOST_RULES: Final = f"""{format_subnet_sets("tcp")}
map routes4 {{ type inet_service : ipv4_addr . inet_service; }}
map routes6 {{ type inet_service : ipv6_addr . inet_service; }}
chain steer {{
    meta l4proto != tcp return
    tcp flags & (fin | syn | rst | ack) != syn return
    fib daddr type != local return{format_subnet_rules("tcp")}
    meta nfproto ipv4 dnat ip to tcp dport map @routes4
    meta nfproto ipv6 dnat ip6 to tcp dport map @routes6
}}
chain prerouting {{
    type nat hook prerouting priority -102; policy accept;
    ip daddr 127.0.0.0/8 return
    ip6 daddr fe80::/10 return
    jump steer
}}
chain output {{
    type nat hook output priority -102; policy accept;
    ip6 daddr {{ ::1, fe80::/10 }} return
    jump steer
}}
"""
# The gateway's tables avoid connection tracking, which would add overhead to every packet.
OPEN_PORTS_TABLE: Final = GatewayTable(
    "skep-gateway-ports",
    """
set open4 { type ipv4_addr . inet_service; }
set open6 { type ipv6_addr . inet_service; }
chain input {
    type filter hook input priority 0; policy accept;
    tcp flags & (syn | ack) != syn accept
    iif lo accept
    ip daddr . tcp dport @open4 accept
    ip6 daddr . tcp dport @open6 accept
    meta l4proto tcp reject with tcp reset
}
""",
)
# Drop packets that are not addressed to the receiving interface, so that nothing is forwarded.
# Reverse-path filtering on overlay interfaces stops clients from directing replies into another
# network; only external clients may have any source address.
ISOLATION_TABLE: Final = GatewayTable(
    "skep-gateway-isolation",
    f"""
chain prerouting {{
    type filter hook prerouting priority raw; policy accept;
    iif lo accept
    icmpv6 type {{ nd-neighbor-solicit, nd-neighbor-advert }} accept
    fib daddr . iif type != local counter drop
    iifname != "{_GWBRIDGE_LINK}" fib saddr . iif oif missing counter drop
}}
""",
)


def build_host_table(firewall_table: str) -> GatewayTable:
    """Return the host's table, prefixed with the firewall table's name to be unique per daemon."""
    return GatewayTable(f"{firewall_table}-gateway", _HOST_RULES)


class RouteNftElements(Struct, frozen=True, kw_only=True):
    """The nftables elements of one route, for the client, host and gateway tables."""

    network_id: str = ""
    client: Elements = {}
    host: Elements = {}
    gateway: Elements = {}


def build_route_elements(plan: RoutePlan, port: int) -> RouteNftElements:
    """Return the elements that redirect connections to a route's `port` in the proxy."""
    targets = {get_ip_version(address): f"{address} . {port}" for address in plan.route.addresses}
    subnets = {
        key: plan.port_subnets[key]
        for published in plan.published_ports
        if (key := ("tcp", published)) in plan.port_subnets
    }
    return RouteNftElements(
        network_id=plan.network_id,
        client={
            (f"routes{family}", f"{address} . {plan.route.http.port}"): targets[family]
            for address in plan.virtual_addresses
            if (family := get_ip_version(address)) in targets
        },
        host={
            (f"routes{family}", str(published)): target
            for published in plan.published_ports
            for family, target in targets.items()
        }
        | dict.fromkeys(list_subnet_elements(subnets), ""),
        gateway={(f"open{family}", target): "" for family, target in targets.items()},
    )


def build_host_port_elements(gwbridge_ips: Iterable[str], ports: Iterable[int]) -> RouteNftElements:
    """Return the elements that redirect ports of the host to the same ports of the gateway."""
    targets = [
        (get_ip_version(ip), port, f"{ip} . {port}") for port in ports for ip in gwbridge_ips
    ]
    return RouteNftElements(
        host={(f"routes{family}", str(port)): target for family, port, target in targets},
        gateway={(f"open{family}", target): "" for family, _, target in targets},
    )


def build_hold_elements(addresses: Iterable[str], port: int) -> Elements:
    """Return the set elements that delay connections to `port` on these VIPs by dropping SYNs."""
    return {(f"held{get_ip_version(address)}", f"{address} . {port}"): "" for address in addresses}

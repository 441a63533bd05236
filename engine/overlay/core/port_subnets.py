"""The nftables sets and rules that restrict published ports to specific host addresses.

    limited_tcp    the restricted TCP ports, which are not published on all addresses
    subnets4_tcp   port . subnet, for each subnet that a port is published on; subnets6_tcp for IPv6

Every table that forwards published ports has its own copy. A port and its address restriction
therefore change in one transaction, and a table is never restored without its restrictions.
"""

from __future__ import annotations

from collections.abc import Mapping
from ipaddress import ip_address, ip_network
from typing import Final

from skep.api.addresses import get_ip_version

SubnetsByPort = Mapping[tuple[str, int], tuple[str, ...]]
"""Maps each restricted (protocol, port) to the subnets that it is published on."""

# Each protocol has its own sets: libnftables 1.0.6 cannot look up a protocol in an interval set.
_SETS: Final = """
set limited_{protocol} {{ type inet_service; }}
set subnets4_{protocol} {{ type inet_service . ipv4_addr; flags interval; }}
set subnets6_{protocol} {{ type inet_service . ipv6_addr; flags interval; }}
"""
_RULES: Final = """
    {protocol} dport @limited_{protocol} th dport . ip daddr != @subnets4_{protocol} return
    {protocol} dport @limited_{protocol} th dport . ip6 daddr != @subnets6_{protocol} return
"""


def format_subnet_sets(*protocols: str) -> str:
    """Return the definitions of the sets for these protocols."""
    return "".join(_SETS.format(protocol=protocol) for protocol in protocols)


def format_subnet_rules(*protocols: str) -> str:
    """Return the rules that skip packets sent to a restricted port outside its subnets."""
    return "".join(_RULES.format(protocol=protocol) for protocol in protocols)


def list_subnet_elements(subnets_by_port: SubnetsByPort) -> list[tuple[str, str]]:
    """Return the elements of the sets, as (set, element)."""
    elements = []
    for (protocol, number), subnets in subnets_by_port.items():
        elements.append((f"limited_{protocol}", str(number)))
        # Allow 127.0.0.1 along with ::1, because the userland proxy forwards ::1 to 127.0.0.1.
        needs_loopback = "::1/128" in subnets and not any(map(_contains_ipv4_loopback, subnets))
        for subnet in (*subnets, "127.0.0.1/32") if needs_loopback else subnets:
            elements.append((f"subnets{get_ip_version(subnet)}_{protocol}", f"{number} . {subnet}"))
    return elements


def _contains_ipv4_loopback(subnet: str) -> bool:
    return ip_address("127.0.0.1") in ip_network(subnet)

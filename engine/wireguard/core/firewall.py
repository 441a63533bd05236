"""Build the nftables table that confines the block of WireGuard addresses to its interface.

The rules keep no state, so open connections survive a flush and the table's restoration.

    prerouting   drops the block's addresses on other interfaces, which includes all containers
    input        accepts only Skep's own traffic, and only nested WireGuard on a slot's address
    forward      lets a relay pass packets between the addresses of its slot, and nothing else
    postrouting  drops packets of the block that another program's route sends elsewhere
"""

from __future__ import annotations

from collections.abc import Collection

from engine.networks.core.nft_batch import replace_table_script
from engine.wireguard.core.addresses import get_slot_subnet
from skep.api.types.networking.wireguard import (
    WIREGUARD_BLOCK,
    WIREGUARD_NODE_SUBNET,
    WireGuardConfig,
)

# The name `tunnel_ports` also marks the table as Skep's for `foreign_firewall.py`.
# Fragments have no port, so a relay forwards all UDP, and the receiver checks the port.
_TABLE = """
set tunnel_ports {{ type inet_service; elements = {{ {config.DataPathPort} }} }}
chain prerouting {{
    type filter hook prerouting priority -310; policy accept;
    ip daddr {block} iifname != {{ "lo", "{interface}" }} counter drop
    ip saddr {block} iifname != {{ "lo", "{interface}" }} counter drop
}}
chain input {{
    type filter hook input priority -20; policy accept;
    iifname "{interface}" goto from_peers
}}
chain from_peers {{
    ip saddr {nodes} ip daddr {config.Address} goto to_node
    ip daddr {block} udp dport {config.Port} accept
    ip daddr {block} icmp type destination-unreachable accept
    counter drop
}}
chain to_node {{
    udp dport @tunnel_ports accept
    meta l4proto esp accept
    icmp type {{ echo-request, echo-reply, destination-unreachable }} accept
    tcp dport {{ {tcp_ports} }} accept
    tcp flags & (syn | ack) != syn accept
    counter drop
}}
chain forward {{
    type filter hook forward priority -20; policy accept;
    {relay_rule}
    iifname "{interface}" counter drop
    oifname "{interface}" counter drop
}}
chain postrouting {{
    type filter hook postrouting priority 300; policy accept;
    ip daddr {block} oifname != {{ "lo", "{interface}" }} counter drop
    ip saddr {block} oifname != {{ "lo", "{interface}" }} counter drop
    oifname "{interface}" icmp type redirect drop
}}
"""
_RELAY_RULE = (
    'iifname "{interface}" oifname "{interface}" ip saddr {subnet} ip daddr {subnet} '
    "meta l4proto udp accept"
)


def get_table_name(firewall_table: str) -> str:
    """Return the name of the table, derived from the firewall table's name."""
    return f"{firewall_table}-wireguard"


def table_script(
    table: str, interface: str, config: WireGuardConfig, tcp_ports: Collection[int]
) -> str:
    """Return the script that replaces the table. Peers may connect to `tcp_ports`."""
    relay_rule = _RELAY_RULE.format(interface=interface, subnet=get_slot_subnet(config.RelaySlot))
    content = _TABLE.format(
        config=config,
        interface=interface,
        block=WIREGUARD_BLOCK,
        nodes=WIREGUARD_NODE_SUBNET,
        tcp_ports=", ".join(map(str, sorted(tcp_ports))),
        relay_rule=relay_rule if config.RelaySlot else "",
    )
    return replace_table_script(table, content)

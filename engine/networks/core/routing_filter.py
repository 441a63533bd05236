"""The nftables tables that stop the host from routing between the LANs that it is attached to.

Containers need IP forwarding, which is a global sysctl. If forwarding was off before we enabled it,
one table per IP version drops forwarded traffic. Bridges and veths are exempt, because other
container engines and VMs expect forwarding to work when the sysctl is on. Uplinks to the host's
own networks are never exempt. Like the sysctl, the tables persist until reboot.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import Any

from engine.networks.core.link_names import WIREGUARD_PREFIX
from engine.networks.core.nft_batch import delete_table_script, replace_table_script

FAMILIES = {4: "ip", 6: "ip6"}

# A relay passes packets on within the WireGuard interface, whose own table restricts them.
_RELAY_RULE = f'iifname "{WIREGUARD_PREFIX}*" oifname "{WIREGUARD_PREFIX}*" accept'
_TABLE = f"""
set closed_interfaces {{ type ifname; }}
chain forward {{
    type filter hook forward priority filter; policy accept;
    {_RELAY_RULE}
    meta iifkind "bridge" iifname != @closed_interfaces accept
    meta oifkind "bridge" oifname != @closed_interfaces accept
    meta iifkind "veth" iifname != @closed_interfaces accept
    meta oifkind "veth" oifname != @closed_interfaces accept
    counter drop
}}
"""


def routing_filter_table_name(table: str) -> str:
    """Return the name of these tables, derived from the firewall table's name."""
    return f"{table}-router"


def block_routing_script(table: str, version: int, interfaces: Collection[str]) -> str:
    """Return the script that drops traffic between the host's networks.

    version:     the IP version, 4 or 6.
    interfaces:  the bridges and veths that are uplinks, and therefore not exempt.
    """
    family, name = FAMILIES[version], routing_filter_table_name(table)
    uplinks = ", ".join(f'"{interface}"' for interface in sorted(interfaces))
    elements = f"add element {family} {name} closed_interfaces {{ {uplinks} }}" if uplinks else ""
    return replace_table_script(name, _TABLE, elements, family=family)


def allow_relay_script(table: str, ruleset: Mapping[str, Any]) -> str:
    """Return the script that adds the rule for relays to a table of release 0.3.0 or older, or "".

    `ruleset` is the output of `nft -j list ruleset`.
    """
    name = routing_filter_table_name(table)
    rules = (item["rule"] for item in ruleset.get("nftables", ()) if "rule" in item)
    own = [str(rule["expr"]) for rule in rules if (rule["family"], rule["table"]) == ("ip", name)]
    if not own or any(WIREGUARD_PREFIX in rule for rule in own):
        return ""
    return f"insert rule ip {name} forward {_RELAY_RULE}"


def allow_routing_script(table: str) -> str:
    """Return the script that removes both tables, whether they exist or not."""
    return "\n".join(
        delete_table_script(routing_filter_table_name(table), family)
        for family in FAMILIES.values()
    )

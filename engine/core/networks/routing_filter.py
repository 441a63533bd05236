"""Keep the host from becoming a router between its networks.

Containers need IP forwarding, which is one switch for all interfaces. If it was off, a table for
each IP version drops traffic between interfaces. Bridges and veths are exempt, except those that
lead to a network of the host: other engines and virtual machines, which may start at the same
time, rely on forwarding when they find it on. Like the switch, the tables stay until the next boot.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import Any

from engine.core.networks.nft_batch import delete_table_text, replace_table_text

FAMILIES = {4: "ip", 6: "ip6"}

_TABLE = """
set closed_interfaces { type ifname; }
chain forward {
    type filter hook forward priority filter; policy accept;
    meta iifkind "bridge" iifname != @closed_interfaces accept
    meta oifkind "bridge" oifname != @closed_interfaces accept
    meta iifkind "veth" iifname != @closed_interfaces accept
    meta oifkind "veth" oifname != @closed_interfaces accept
    counter drop
}
"""


def router_table(table: str) -> str:
    """Return the name of these tables, derived from the engine's own."""
    return f"{table}-router"


def block_routing_text(table: str, version: int, interfaces: Collection[str]) -> str:
    """Return the transaction that drops traffic between the host's networks.

    version:     the IP version, 4 or 6.
    interfaces:  bridges and veths that lead to such networks.
    """
    family, name = FAMILIES[version], router_table(table)
    closed = ", ".join(f'"{interface}"' for interface in sorted(interfaces))
    elements = f"add element {family} {name} closed_interfaces {{ {closed} }}" if closed else ""
    return replace_table_text(name, _TABLE, elements, family=family)


def parse_router_tables(ruleset: Mapping[str, Any], table: str) -> dict[int, list[str]]:
    """Return the IP versions with such a table, and the interfaces named in each.

    `ruleset` is the output of `nft -j list ruleset`.
    """
    sets = (item["set"] for item in ruleset.get("nftables", ()) if "set" in item)
    by_family = {
        nft_set["family"]: nft_set.get("elem", []) for nft_set in sets if _is_guard(nft_set, table)
    }
    return {
        version: by_family[family] for version, family in FAMILIES.items() if family in by_family
    }


def _is_guard(nft_set: Mapping[str, Any], table: str) -> bool:
    return (nft_set["table"], nft_set["name"]) == (router_table(table), "closed_interfaces")


def allow_routing_text(table: str) -> str:
    """Return the transaction that removes both tables, whether they exist or not."""
    return "\n".join(delete_table_text(router_table(table), family) for family in FAMILIES.values())

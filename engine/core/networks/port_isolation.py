"""The nftables table that keeps containers apart on networks with `enable_icc=false`.

The bridge's own flag for isolated ports drops too much: with br_netfilter, a packet to a published
port of the host is translated and then bridged, if its target is on the same bridge. Such a frame
was addressed to the host, which distinguishes it from a frame that was addressed to another
container. The ports of all such networks have one interface group, so the table never changes.
"""

from __future__ import annotations

from engine.core.networks.nft_batch import BRIDGE, delete_table_text, replace_table_text

ISOLATED_GROUP = 21323

_TABLE = f"""
chain forward {{
    type filter hook forward priority filter; policy accept;
    iifgroup {ISOLATED_GROUP} oifgroup {ISOLATED_GROUP} meta pkttype != host drop
}}
"""


def isolation_table(table: str) -> str:
    """Return the name of the bridge family's table, given the firewall's."""
    return f"{table}-icc"


def isolation_text(table: str) -> str:
    """Return the transaction that creates or replaces the table."""
    return replace_table_text(isolation_table(table), _TABLE, family=BRIDGE)


def isolation_removal_text(table: str) -> str:
    """Return the transaction that removes the table, whether it exists or not."""
    return delete_table_text(isolation_table(table), BRIDGE)

"""The nftables table that isolates containers on networks with `enable_icc=false`.

The bridge's `isolated` port flag drops too much. With br_netfilter, a packet to a published host
port is DNATed and then bridged if the target container is on the same bridge, and the flag would
drop it. This table allows such frames, which it recognizes by their packet type `host`. The bridge
ports of all these networks share one interface group, so the table never needs updating.
"""

from __future__ import annotations

from engine.networks.core.nft_batch import BRIDGE, delete_table_script, replace_table_script

ISOLATED_GROUP = 21323  # an arbitrary interface group number (IFLA_GROUP)

_TABLE = f"""
chain forward {{
    type filter hook forward priority filter; policy accept;
    iifgroup {ISOLATED_GROUP} oifgroup {ISOLATED_GROUP} meta pkttype != host drop
}}
"""


def isolation_table_name(table: str) -> str:
    """Return the name of the isolation table, derived from the firewall table's name."""
    return f"{table}-icc"


def isolation_script(table: str) -> str:
    """Return the script that creates or replaces the table."""
    return replace_table_script(isolation_table_name(table), _TABLE, family=BRIDGE)


def isolation_removal_script(table: str) -> str:
    """Return the script that removes the table, whether it exists or not."""
    return delete_table_script(isolation_table_name(table), BRIDGE)

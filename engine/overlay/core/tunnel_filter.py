"""The nftables table that restricts which hosts may send VXLAN packets to this node.

VXLAN has no authentication: any host that knows a VNI could inject frames into the network.
The table therefore accepts tunnel packets only from nodes with endpoints on the network.

Tunnel packets are exempt from connection tracking. Each inner connection has its own UDP source
port, so tracking would add two entries per connection and could fill the host's table.

The table's sets:

    tunnels    UDP port . VXLAN id             this node's tunnels; other tunnels are not touched
    senders4   UDP port . VXLAN id . address   permitted senders; senders6 over IPv6
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterable

from engine.networks.core.nft_batch import NftBatch, delete_table_script, replace_table_script
from skep.api.addresses import get_ip_version

# The 24-bit id follows the UDP header and the first word of the VXLAN header (RFC 7348).
_VNI = "@th,96,24"
_CONTENT = f"""
set tunnels {{ typeof udp dport . {_VNI}; }}
set senders4 {{ typeof udp dport . {_VNI} . ip saddr; }}
set senders6 {{ typeof udp dport . {_VNI} . ip6 saddr; }}
chain arriving {{
    type filter hook prerouting priority -300; policy accept;
    udp dport . {_VNI} @tunnels notrack
}}
chain leaving {{
    type filter hook output priority -300; policy accept;
    udp dport . {_VNI} @tunnels notrack
}}
chain input {{
    type filter hook input priority -10; policy accept;
    meta l4proto != udp accept
    udp dport . {_VNI} . ip saddr @senders4 accept
    udp dport . {_VNI} . ip6 saddr @senders6 accept
    udp dport . {_VNI} @tunnels counter drop
}}
"""

_Element = tuple[str, str]
"""An nftables set element: (set name, element)."""


class TunnelFilter:
    """The table of this node. Methods return an nft script, or "" if nothing changes.

    Each change is recorded as applied. If its script fails, call `rebuild`.
    """

    def __init__(self, table: str) -> None:
        self.table = table
        self._by_network: dict[str, frozenset[_Element]] = {}
        self._refcounts: Counter[_Element] = Counter()

    def rebuild(self) -> str:
        """Return the script that replaces the whole table."""
        batch = NftBatch(self.table)
        for set_name, element in sorted(self._refcounts):
            batch.add(set_name, element)
        return replace_table_script(self.table, _CONTENT, batch.script())

    def update_network(
        self, network_id: str, port: int, vnis: Iterable[int], nodes: Collection[str]
    ) -> str:
        """Return the script that accepts a network's VXLAN traffic only from these nodes."""
        tunnels = [f"{port} . {vni}" for vni in vnis]
        desired = {("tunnels", tunnel) for tunnel in tunnels} | {
            (f"senders{get_ip_version(node)}", f"{tunnel} . {node}")
            for tunnel in tunnels
            for node in nodes
        }
        return self._replace(network_id, frozenset(desired))

    def remove_network(self, network_id: str) -> str:
        """Return the script that removes a network's elements, if it has any."""
        return self._replace(network_id, frozenset())

    def delete_table(self) -> str:
        """Return the script that deletes the table, whether it exists or not."""
        return delete_table_script(self.table)

    @property
    def elements(self) -> set[str]:
        """All elements, each prefixed with its set's name."""
        return {f"{set_name} {element}" for set_name, element in self._refcounts}

    @property
    def is_empty(self) -> bool:
        """Whether the filter contains no network."""
        return not self._by_network

    def _replace(self, network_id: str, desired: frozenset[_Element]) -> str:
        """Replace a network's elements.

        Elements are reference-counted, because two networks may share a VXLAN id while one of them
        is being removed.
        """
        before = self._by_network.pop(network_id, frozenset())
        if desired:
            self._by_network[network_id] = desired
        batch = NftBatch(self.table)
        for element in sorted(desired - before):
            self._refcounts[element] += 1
            if self._refcounts[element] == 1:
                batch.add(*element)
        for element in sorted(before - desired):
            self._refcounts[element] -= 1
            if not self._refcounts[element]:
                del self._refcounts[element]
                batch.delete(*element)
        return batch.script()

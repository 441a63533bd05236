"""The nftables table that decides which hosts may send into this node's tunnels.

VXLAN has no authentication: any host that knows a tunnel's id could send frames into the network.
So the table accepts tunnel packets only from nodes with members on the network.

Tunnel packets are exempt from connection tracking. Each inner connection has its own UDP source
port, so tracking would add two entries per connection and could fill the host's table.

Shape of the table:

    tunnels    UDP port . VXLAN id             this node's tunnels; other tunnels are not touched
    senders4   UDP port . VXLAN id . address   permitted senders; senders6 over IPv6
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterable

from api.addresses import version_of
from engine.core.networks.nft_batch import NftBatch, delete_table_text, replace_table_text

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
"""A set's name and an element of it."""


class TunnelGuard:
    """The table of this node. Methods return the transaction for a change, "" for none.

    The object assumes that the transaction succeeds; if it fails, call `rebuild`.
    """

    def __init__(self, table: str) -> None:
        self.table = table
        self._guarded: dict[str, frozenset[_Element]] = {}
        self._counts: Counter[_Element] = Counter()

    def rebuild(self) -> str:
        """Return the transaction that replaces the whole table."""
        batch = NftBatch(self.table)
        for set_name, element in sorted(self._counts):
            batch.add(set_name, element)
        return replace_table_text(self.table, _CONTENT, batch.text())

    def change(
        self, network_id: str, port: int, vnis: Iterable[int], nodes: Collection[str]
    ) -> str:
        """Return the transaction that lets exactly these nodes send into a network's tunnels."""
        tunnels = [f"{port} . {vni}" for vni in vnis]
        desired = {("tunnels", tunnel) for tunnel in tunnels} | {
            (f"senders{version_of(node)}", f"{tunnel} . {node}")
            for tunnel in tunnels
            for node in nodes
        }
        return self._replace(network_id, frozenset(desired))

    def release(self, network_id: str) -> str:
        """Return the transaction that removes a network, if it is guarded."""
        return self._replace(network_id, frozenset())

    def removal(self) -> str:
        """Return the transaction that deletes the table, whether it exists or not."""
        return delete_table_text(self.table)

    @property
    def elements(self) -> set[str]:
        """All elements, each prefixed with its set's name."""
        return {f"{set_name} {element}" for set_name, element in self._counts}

    @property
    def is_empty(self) -> bool:
        """Whether no network is guarded."""
        return not self._guarded

    def _replace(self, network_id: str, desired: frozenset[_Element]) -> str:
        """Replace a network's elements.

        Two networks may share a VXLAN id while one of them closes, so the elements' uses are
        counted.
        """
        before = self._guarded.pop(network_id, frozenset())
        if desired:
            self._guarded[network_id] = desired
        batch = NftBatch(self.table)
        for element in sorted(desired - before):
            self._counts[element] += 1
            if self._counts[element] == 1:
                batch.add(*element)
        for element in sorted(before - desired):
            self._counts[element] -= 1
            if not self._counts[element]:
                del self._counts[element]
                batch.delete(*element)
        return batch.text()

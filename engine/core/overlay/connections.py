"""The nftables table that counts TCP connections to selected targets, with their outcome.

Each connection is counted once, on the node where it begins: containers' connections at the bridge
of the network, the host's own on their way to local tasks. It does not matter whether a virtual
address, a published port or a name led to the target. Unanswered connections are counted too.

Shape of the table, for each family (here 4):

    targets4    addresses whose connections are counted
    pending4    client . its port . target . port, of connections without an answer so far
    begun4 answered4 refused4    target . port, each with a counter

A packet that neither begins, answers nor resets a connection costs one comparison.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from api.addresses import version_of
from api.types.connections import ConnectionCount
from engine.core.networks.nft_batch import BRIDGE, NftBatch, delete_table_text, replace_table_text

# Successive reads that must all miss an answer before a connection counts as unanswered.
_READS: Final = 3

_FAMILY: Final = {4: ("ip", "ipv4_addr"), 6: ("ip6", "ipv6_addr")}
_BEGUN, _ANSWERED, _REFUSED = "begun", "answered", "refused"
# `pending` keeps a repeated SYN, or a repeated answer, from being counted twice. Its timeout is
# longer than any client waits between two SYNs. The sets are small, so that `nft list ruleset`
# stays quick while nothing answers.
_OF_FAMILY: Final = """
set targets{n} {{ type {kind}; }}
set pending{n} {{
    type {kind} . inet_service . {kind} . inet_service
    size 4096; flags dynamic,timeout; timeout 130s
}}
set begun{n} {{ type {kind} . inet_service; size 1024; flags dynamic; }}
set answered{n} {{ type {kind} . inet_service; size 1024; flags dynamic; }}
set refused{n} {{ type {kind} . inet_service; size 1024; flags dynamic; }}
chain begin{n} {{
    {ip} saddr . tcp sport . {ip} daddr . tcp dport @pending{n} return
    add @pending{n} {{ {ip} saddr . tcp sport . {ip} daddr . tcp dport }} \
        add @begun{n} {{ {ip} daddr . tcp dport counter }}
}}
chain end{n} {{
    delete @pending{n} {{ {ip} daddr . tcp dport . {ip} saddr . tcp sport }}
    tcp flags & rst == rst add @refused{n} {{ {ip} saddr . tcp sport counter }} return
    add @answered{n} {{ {ip} saddr . tcp sport counter }}
}}
"""
# `@th,109,2 0`: neither SYN nor RST is set. Written with flag names, nft would first compare the
# protocol, which costs more than everything else for the most frequent packets.
_CHAINS: Final = """
chain requests {
    tcp flags & (syn | rst | ack) != syn return
    ip daddr @targets4 goto begin4
    ip6 daddr @targets6 goto begin6
}
chain answers {
    tcp flags & ack != ack return
    ip daddr . tcp dport . ip saddr . tcp sport @pending4 goto end4
    ip6 daddr . tcp dport . ip6 saddr . tcp sport @pending6 goto end6
}
"""
# This priority is behind the source guard, which drops forged packets. Packets from a tunnel
# ("vx*") were counted by the sending node.
_NETWORK: Final = """
chain arriving {{
    type filter hook prerouting priority 10; policy accept;
    @th,109,2 0 accept
    meta l4proto != tcp accept
    iifname != "vx*" {ignored} jump requests
    jump answers
}}
"""
# Answers are read before the host may translate their addresses, requests afterwards.
_HOST: Final = """
chain arriving {
    type filter hook prerouting priority -10; policy accept;
    @th,109,2 0 accept
    meta l4proto != tcp accept
    jump answers
}
chain leaving {
    type filter hook output priority 10; policy accept;
    @th,109,2 0 accept
    meta l4proto != tcp accept
    jump requests
}
"""

Key = tuple[str, int]
"""An address or a member's id, and a port."""
Counters = Mapping[str, Mapping[Key, int]]
"""The kernel's counters: by set name, then by (address, port)."""


class ConnectionTable:
    """The counting table of one network or of the host.

    `rebuild` and `change` return transactions and assume that they succeed; after a failure, call
    `rebuild`. Connections that begin at a network's `ignored_link` are not counted.
    """

    def __init__(self, name: str, *, is_host: bool, ignored_link: str = "") -> None:
        self.name = name
        ignored = f'iifname != "{ignored_link}"' if ignored_link else ""
        self._chains = _HOST if is_host else _NETWORK.format(ignored=ignored)
        self._targets: dict[str, str] = {}
        self._all_targets: dict[str, str] = {}
        self._pending: list[dict[Key, int]] = []

    @property
    def sets(self) -> tuple[str, ...]:
        """The names of the counter sets for the families in use."""
        versions = sorted({version_of(address) for address in self._all_targets})
        return tuple(f"{outcome}{n}" for n in versions for outcome in (_BEGUN, _ANSWERED, _REFUSED))

    def rebuild(self, targets: Mapping[str, str]) -> str:
        """Return the transaction that replaces the table, with all counters at zero.

        `targets` maps addresses to members' ids.
        """
        self._targets, self._all_targets, self._pending = {}, {}, []
        parts = "".join(
            _OF_FAMILY.format(n=n, ip=ip, kind=kind) for n, (ip, kind) in _FAMILY.items()
        )
        content = f"{parts}{_CHAINS}{self._chains}"
        return replace_table_text(self.name, content, self.change(targets), family=BRIDGE)

    def change(self, targets: Mapping[str, str]) -> str:
        """Return the transaction that limits counting to these targets, "" for no change.

        If an address passed from one member to another, its counters belong to the old member, so
        the whole table is rebuilt.
        """
        if any(
            self._all_targets.get(address, member) != member for address, member in targets.items()
        ):
            return self.rebuild(targets)
        batch = NftBatch(self.name, BRIDGE)
        for address in self._targets.keys() - targets.keys():
            batch.delete(f"targets{version_of(address)}", address)
        for address in targets.keys() - self._targets.keys():
            batch.add(f"targets{version_of(address)}", address)
        self._targets = dict(targets)
        self._all_targets |= targets
        return batch.text()

    def removal(self) -> str:
        """Return the transaction that deletes the table, whether it exists or not."""
        return delete_table_text(self.name, BRIDGE)

    def read(self, counters: Counters) -> dict[Key, ConnectionCount]:
        """Return the counts by member and port. Call it every few seconds.

        An answer may still be on its way, so a connection counts as unanswered only after several
        reads without one.
        """
        pending: dict[Key, int] = {}
        counts: dict[Key, ConnectionCount] = {}
        for n in _FAMILY:
            for key, begun in counters.get(f"{_BEGUN}{n}", {}).items():
                answered = counters.get(f"{_ANSWERED}{n}", {}).get(key, 0)
                refused = counters.get(f"{_REFUSED}{n}", {}).get(key, 0)
                pending[key] = max(begun - answered - refused, 0)
                counts[key] = ConnectionCount(begun, refused)
        self._pending = [*self._pending[1 - _READS :], pending]
        total: dict[Key, ConnectionCount] = {}
        for (address, port), count in counts.items():
            if address in self._targets:
                member_key = self._targets[address], port
                missing = ConnectionCount(0, 0, self._unanswered((address, port)))
                total[member_key] = total.get(member_key, ConnectionCount()) + count + missing
        return total

    def _unanswered(self, key: Key) -> int:
        is_known = len(self._pending) == _READS
        return min(counts.get(key, 0) for counts in self._pending) if is_known else 0

"""The nftables table that counts TCP connections to selected targets, by outcome.

Each connection is counted once, on the client's node. Connections from containers are counted at
the overlay's bridge, and connections from the host in its output hook. Counting happens after DNAT,
so it covers VIPs, published ports and DNS round robin alike. Unanswered connections also count.

The table contains, for each IP version (shown for IPv4):

    targets4    addresses whose connections are counted
    pending4    client . port . target . port of connections that await a SYN-ACK or RST
    begun4 answered4 refused4    target . port, each with a counter

A packet without the SYN or RST flag costs only one comparison.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from engine.networks.core.nft_batch import (
    BRIDGE,
    NftBatch,
    delete_table_script,
    replace_table_script,
)
from skep.api.addresses import get_ip_version
from skep.api.types.deploys.connections import ConnectionCount

# A connection counts as unanswered after it has been pending for this many consecutive reads.
_UNANSWERED_READS: Final = 3

_FAMILY: Final = {4: ("ip", "ipv4_addr"), 6: ("ip6", "ipv6_addr")}
_STARTED, _ANSWERED, _REFUSED = "begun", "answered", "refused"
# `pending` prevents a retransmitted SYN or SYN-ACK from being counted twice. Its timeout exceeds
# the longest SYN retransmission interval. The sets are small, so that `nft list ruleset` stays fast
# even when no target responds.
_PER_FAMILY_TEMPLATE: Final = """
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
# `@th,109,2 0` matches packets that have neither SYN nor RST set. If the rule used flag names, nft
# would first check the protocol, which would dominate the cost for the most common packets.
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
# This chain runs after the source filter, which drops spoofed packets. Packets from a tunnel
# ("vx*") were counted by the sending node.
_NETWORK_CHAINS: Final = """
chain arriving {{
    type filter hook prerouting priority 10; policy accept;
    @th,109,2 0 accept
    meta l4proto != tcp accept
    iifname != "vx*" {ignored} jump requests
    jump answers
}}
"""
# Replies are matched before the host's NAT, and requests after it, so both have the task's address.
_HOST_CHAINS: Final = """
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

CounterKey = tuple[str, int]
"""(IP address, port) in the kernel's counters, and (member id, port) in the results."""
Counters = Mapping[str, Mapping[CounterKey, int]]
"""The kernel's counters: by set name, then by (address, port)."""


class ConnectionTable:
    """The counting table of one network or of the host.

    `rebuild` and `update` return nft scripts and record them as applied; if a script fails, call
    `rebuild`. Connections from the interface `ignored_link` are not counted.
    """

    def __init__(self, name: str, *, is_host: bool, ignored_link: str = "") -> None:
        self.name = name
        ignored = f'iifname != "{ignored_link}"' if ignored_link else ""
        self._chains = _HOST_CHAINS if is_host else _NETWORK_CHAINS.format(ignored=ignored)
        self._targets: dict[str, str] = {}
        self._all_targets: dict[str, str] = {}
        self._pending_history: list[dict[CounterKey, int]] = []

    @property
    def sets(self) -> tuple[str, ...]:
        """The names of the counter sets for the families in use."""
        versions = sorted({get_ip_version(address) for address in self._all_targets})
        return tuple(
            f"{outcome}{version}"
            for version in versions
            for outcome in (_STARTED, _ANSWERED, _REFUSED)
        )

    def rebuild(self, targets: Mapping[str, str]) -> str:
        """Return the script that replaces the table, with all counters at zero.

        `targets` maps each address to the id of its member (the endpoint that owns it).
        """
        self._targets, self._all_targets, self._pending_history = {}, {}, []
        declarations = "".join(
            _PER_FAMILY_TEMPLATE.format(n=n, ip=ip, kind=kind) for n, (ip, kind) in _FAMILY.items()
        )
        content = f"{declarations}{_CHAINS}{self._chains}"
        return replace_table_script(self.name, content, self.update(targets), family=BRIDGE)

    def update(self, targets: Mapping[str, str]) -> str:
        """Return the script that limits counting to these targets, "" for no change.

        If an address was reassigned to another member, the whole table is rebuilt to reset the
        previous member's counters.
        """
        if any(
            self._all_targets.get(address, member) != member for address, member in targets.items()
        ):
            return self.rebuild(targets)
        batch = NftBatch(self.name, BRIDGE)
        for address in self._targets.keys() - targets.keys():
            batch.delete(f"targets{get_ip_version(address)}", address)
        for address in targets.keys() - self._targets.keys():
            batch.add(f"targets{get_ip_version(address)}", address)
        self._targets = dict(targets)
        self._all_targets |= targets
        return batch.script()

    def delete_table(self) -> str:
        """Return the script that deletes the table, whether it exists or not."""
        return delete_table_script(self.name, BRIDGE)

    def read(self, counters: Counters) -> dict[CounterKey, ConnectionCount]:
        """Return the counts by member and port. Call it every few seconds.

        A reply may still be in transit, so a connection counts as unanswered only after it has
        been pending for `_UNANSWERED_READS` consecutive reads.
        """
        pending: dict[CounterKey, int] = {}
        counts: dict[CounterKey, ConnectionCount] = {}
        for version in _FAMILY:
            for key, started in counters.get(f"{_STARTED}{version}", {}).items():
                answered = counters.get(f"{_ANSWERED}{version}", {}).get(key, 0)
                refused = counters.get(f"{_REFUSED}{version}", {}).get(key, 0)
                pending[key] = max(started - answered - refused, 0)
                counts[key] = ConnectionCount(started, refused)
        self._pending_history = [*self._pending_history[1 - _UNANSWERED_READS :], pending]
        counts_by_member: dict[CounterKey, ConnectionCount] = {}
        for (address, port), count in counts.items():
            if address in self._targets:
                member_key = self._targets[address], port
                unanswered = ConnectionCount(0, 0, self._count_unanswered((address, port)))
                counts_by_member[member_key] = (
                    counts_by_member.get(member_key, ConnectionCount()) + count + unanswered
                )
        return counts_by_member

    def _count_unanswered(self, key: CounterKey) -> int:
        has_enough_reads = len(self._pending_history) == _UNANSWERED_READS
        return (
            min(counts.get(key, 0) for counts in self._pending_history) if has_enough_reads else 0
        )

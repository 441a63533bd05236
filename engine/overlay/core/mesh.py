"""The routing mesh's nftables tables for published ports, on the host and in the ingress sandbox.

Each target has as many slots (map entries) as its weight, and a connection picks a random slot.
Both tables contain, for each IP version (shown for IPv4):

    ports4    protocol . port -> goto of<n>v4; n is the port's number of slots
    of<n>v4   dnat to the target of (protocol, port, random number below n)
    slots4    (protocol, port, number) -> address . port
    known     protocol . port of every published port; untranslated packets are rejected, so that
              they leave no conntrack entry that would make later datagrams bypass DNAT

On the host, the targets are the node's own tasks, at their addresses on `docker_gwbridge`,
so that they see their clients' addresses. The ingress sandbox is an additional target that
represents the tasks on all other nodes. In the sandbox, the targets are these remote tasks at their
addresses on the ingress network, and connections to them are masqueraded.

The host's table can also restrict a port to specific host addresses (port_subnets.py).

There is no NAT between IPv4 and IPv6, so a port is only served in the IP versions of its targets.
Mid-connection TCP packets without a conntrack entry are delivered locally and reset, because their
target was removed and no other target knows the connection.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping

from engine.networks.core.nft_batch import NftBatch, delete_table_script, replace_table_script
from engine.overlay.core.balance import SlotChange, Slots, chain_name, write_slots
from engine.overlay.core.port_subnets import (
    SubnetsByPort,
    format_subnet_rules,
    format_subnet_sets,
    list_subnet_elements,
)
from skep.api.addresses import get_ip_version

Port = tuple[str, int]
"""Protocol and port number."""
TargetsByPort = Mapping[Port, Mapping[str, int]]
"""Maps each published port to its targets ("address . port", IPv4 or IPv6) and their weights."""

_FAMILIES = {4: "ip", 6: "ip6"}
# `th dport` covers all protocols; `tcp dport` would make nft compare the protocol.
_MAPS = """
map ports{n} {{ type inet_proto . inet_service : verdict; }}
map slots{n} {{ typeof meta l4proto . th dport . numgen random mod 2 : {proto} daddr . th dport; }}
"""
_SIZE_CHAIN = """
chain {chain} {{
    dnat {proto} to meta l4proto . th dport . numgen random mod {size} map @slots{n}
}}
"""
_MIN_CHAINS = 8
_COMMON_RULES = """
set known { type inet_proto . inet_service; }
chain refuse {
    type filter hook input priority 0; policy accept;
    ct state new meta l4proto { udp, sctp } meta l4proto . th dport @known reject
}
"""
_PUBLISHED_CHAIN = """
chain published {{
    meta l4proto != {{ tcp, udp, sctp }} return
    tcp flags & (fin | syn | rst | ack) != syn return
    fib daddr type != local return{subnet_rules}
    meta nfproto ipv4 meta l4proto . th dport vmap @ports4
    meta nfproto ipv6 meta l4proto . th dport vmap @ports6
}}
"""
# Skip ::1 and link-local addresses, whose packets the kernel does not forward to other interfaces.
_HOST_CHAINS = """
chain prerouting {
    type nat hook prerouting priority -101; policy accept;
    ip daddr 127.0.0.0/8 return
    ip6 daddr fe80::/10 return
    jump published
}
chain output {
    type nat hook output priority -101; policy accept;
    ip6 daddr { ::1, fe80::/10 } return
    jump published
}
"""
_SANDBOX_CHAINS = """
chain prerouting {
    type nat hook prerouting priority -100; policy accept;
    jump published
}
chain postrouting {
    type nat hook postrouting priority 100; policy accept;
    ct status dnat masquerade
}
"""


class MeshTable:
    """The host's or the sandbox's table. Methods return an nft script, or "" for no change.

    Each change is recorded as applied; if its script fails, call `rebuild`. Spare chains are
    created in advance, because libnftables 1.0.6 refuses to add a rule that looks up ports in an
    existing map.
    """

    def __init__(self, table: str, *, is_host: bool) -> None:
        self.table = table
        self._chains = _HOST_CHAINS if is_host else _SANDBOX_CHAINS
        self._slots: dict[Port, dict[int, Slots]] = {}
        self._max_slots = _MIN_CHAINS
        self.subnets: SubnetsByPort = {}

    def rebuild(self, published: TargetsByPort, subnets: SubnetsByPort | None = None) -> str:
        """Return the script that replaces the whole table, with new `subnets` if they are given."""
        self.subnets = self.subnets if subnets is None else subnets
        self._slots, self._max_slots = {}, _MIN_CHAINS
        self.update(published)
        return self._replace_table()

    def update(self, published: TargetsByPort, removed: Iterable[Port] = ()) -> str:
        """Return the script that updates the `published` ports and deletes the `removed` ports."""
        batch = NftBatch(self.table)
        for port in removed:
            if port in self._slots:
                batch.delete("known", _format_key(port))
            for version, slots in self._slots.pop(port, {}).items():
                _write_port_slots(batch, port, version, slots.set_targets({}))
        max_slots_before = self._max_slots
        for port, targets in published.items():
            if port not in self._slots:
                self._slots[port] = {version: Slots() for version in _FAMILIES}
                batch.add("known", _format_key(port))
            by_version: dict[int, dict[str, int]] = {version: {} for version in _FAMILIES}
            for target, weight in targets.items():
                by_version[get_ip_version(target)][target] = weight
            for version, slots in self._slots[port].items():
                change = slots.set_targets(by_version[version])
                _write_port_slots(batch, port, version, change)
                while self._max_slots < change.size:
                    self._max_slots *= 2
        return batch.script() if max_slots_before == self._max_slots else self._replace_table()

    def delete_table(self) -> str:
        """Return the script that deletes the table, whether it exists or not."""
        self._slots = {}
        return delete_table_script(self.table)

    def targets(self, port: Port) -> set[str]:
        """Return the targets of a published port, of both families."""
        return {target for slots in self._slots.get(port, {}).values() for target in slots.targets}

    def _replace_table(self) -> str:
        """Return the script that replaces the table, with the current slots."""
        maps = "".join(_MAPS.format(n=version, proto=proto) for version, proto in _FAMILIES.items())
        sizes = range(1, self._max_slots + 1)
        chains = "".join(
            _SIZE_CHAIN.format(n=version, size=size, proto=proto, chain=chain_name(version, size))
            for version, proto in _FAMILIES.items()
            for size in sizes
        )
        batch = NftBatch(self.table)
        for port, by_family in self._slots.items():
            batch.add("known", _format_key(port))
            for version, slots in by_family.items():
                targets_by_slot = dict(enumerate(slots.targets))
                change = SlotChange(
                    size_before=0, size=len(targets_by_slot), written=targets_by_slot
                )
                _write_port_slots(batch, port, version, change)
        for set_name, element in list_subnet_elements(self.subnets):
            batch.add(set_name, element)
        protocols = sorted({protocol for protocol, _ in self.subnets})
        sets, rules = format_subnet_sets(*protocols), format_subnet_rules(*protocols)
        published = _PUBLISHED_CHAIN.format(subnet_rules=rules)
        content = f"{maps}{sets}{chains}{_COMMON_RULES}{published}{self._chains}"
        return replace_table_script(self.table, content, batch.script())


def _write_port_slots(batch: NftBatch, port: Port, version: int, change: SlotChange) -> None:
    write_slots(batch, _format_key(port), version, change, verdict_map=f"ports{version}")


def _format_key(port: Port) -> str:
    protocol, number = port
    return f"{protocol} . {number}"


def compute_interim_targets(
    host: MeshTable,
    sandbox: MeshTable,
    host_targets: TargetsByPort,
    sandbox_targets: TargetsByPort,
    sandbox_addresses: Collection[str],
) -> TargetsByPort:
    """Return the host's temporary targets for ports whose tasks are being replaced.

    No nftables transaction can span both the host's table and the ingress sandbox's. Between the
    two updates, clients could reach a mix of old and new tasks, or a sandbox without targets.
    Therefore, the host temporarily sends all clients to its new local tasks, or to the sandbox if
    there are no local tasks.

    `host_targets` and `sandbox_targets` are the final targets of the two tables.
    """
    interim = {}
    for port, desired in host_targets.items():
        remote_before = sandbox.targets(port)
        if not remote_before:
            continue  # The host does not forward any clients to the sandbox yet.
        _, number = port
        sandbox_hops = {f"{address} . {number}" for address in sandbox_addresses}
        local_targets = _select_active_targets(desired) - sandbox_hops
        remote_targets = _select_active_targets(sandbox_targets[port])
        if remote_targets and (
            remote_targets & remote_before or local_targets & host.targets(port)
        ):
            continue  # Some old tasks remain, so no interim targets are needed.
        families = {get_ip_version(target) for target in local_targets}
        interim[port] = {
            target: weight
            for target, weight in desired.items()
            if target in local_targets or get_ip_version(target) not in families
        }
    return interim


def _select_active_targets(targets: Mapping[str, int]) -> set[str]:
    return {target for target, weight in targets.items() if weight}

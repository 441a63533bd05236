"""Measure the largest packet that reaches each direct peer.

The kernel learns a narrow link only from ICMP errors, which many firewalls drop. Relayed peers are
not measured: the sender and the relay fragment the nested packets to fit their own paths.

The kernel's module does not set "don't fragment" on the outer packets, so a probe also counts if
a router has fragmented it. Traffic of that size arrives in the same way.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Sequence
from typing import Final

from engine.wireguard.core.mtu import list_probe_sizes
from engine.wireguard.core.probes import MIN_PROBE_BYTES, Probe, ProbeKind
from engine.wireguard.monitor import PeerMonitor
from skep.process.clock import Clock

_ATTEMPTS: Final = 3
_REPLY_TIMEOUT_S: Final = 0.3
_BURST_PACKETS, _BURST_PAUSE_S = 32, 0.01


async def measure_path_mtus(
    monitor: PeerMonitor, addresses: Collection[str], link_mtu: int, clock: Clock
) -> dict[str, int]:
    """Return the path MTU inside WireGuard by peer address, for the peers that answer."""
    answered: defaultdict[str, set[int]] = defaultdict(set)
    monitor.on_mtu_reply = lambda probe: answered[probe.address].add(probe.sequence)

    async def send_probes(targets: Collection[str], sizes: Sequence[int]) -> None:
        for _ in range(_ATTEMPTS):
            probes = [
                Probe(address, ProbeKind.MTU, size)
                for address in targets
                for size in sizes
                if size > max(answered[address], default=0)
            ]
            for start in range(0, len(probes), _BURST_PACKETS):
                monitor.send(probes[start : start + _BURST_PACKETS])
                await clock.sleep(_BURST_PAUSE_S)
            if probes:
                await clock.sleep(_REPLY_TIMEOUT_S)

    # The large packets go first, so on a slow path their replies cannot come after the others.
    await send_probes(addresses, [link_mtu, MIN_PROBE_BYTES])
    sizes = list_probe_sizes(link_mtu)[::-1]
    await send_probes([address for address in addresses if answered[address]], sizes)
    return {
        address: max(usable)
        for address in addresses
        if (usable := answered[address].intersection(sizes))
    }

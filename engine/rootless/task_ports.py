"""Reject a task whose service's published ports cannot be opened on the host.

With root, firewall rules serve such a port anyway. Without, the service would run unreachable.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable
from contextlib import suppress

from engine.core.networks.bindings import HostAddressUnavailable
from engine.core.networks.firewall import WILDCARDS
from engine.ports.network import PortReservations
from skep.api.types.cluster_networks import PortConfig, PublishMode


def check_ingress_ports(
    ports: Iterable[PortConfig],
    reservations: PortReservations,
    published: Collection[tuple[str, int]],
) -> None:
    """Try each port that the routing mesh lacks. Errors: PortInUse, PrivilegedPort."""
    for port in ports:
        protocol, number = port.Protocol or "tcp", port.PublishedPort
        if port.PublishMode == PublishMode.HOST or not number or (protocol, number) in published:
            continue
        for address in WILDCARDS:
            with suppress(HostAddressUnavailable):
                reservations.reserve(protocol, address, number)
                reservations.release(protocol, address, number)

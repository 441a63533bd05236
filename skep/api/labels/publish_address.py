"""The label `skep.publish.address`, which limits a service's ports to some addresses of a node.

Its value is a list of `ADDRESS[:PORT[/PROTOCOL]]`. ADDRESS may be a subnet, since nodes' addresses
differ. PORT is the published port, or the target port if the published port is chosen by Skep.
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from functools import lru_cache
from ipaddress import IPv4Network, IPv6Network, ip_network
from typing import Final, NamedTuple

from skep.api.addresses import parse_cidr
from skep.api.cluster_errors import InvalidSpec
from skep.api.types.cluster_networks import PortConfig, PublishMode
from skep.api.types.nodes import NodeDescription

LABEL: Final = "skep.publish.address"

Subnet = IPv4Network | IPv6Network

_MAX_LENGTH: Final = 4096
_RELEASES_WITHOUT_SUPPORT: Final = ("0.1.", "0.2.")
_ENTRY: Final = re.compile(
    r"(?:\[(?P<bracketed>[^\]]+)\]|(?P<plain>[0-9./]+))"
    r"(?::(?P<port>[1-9][0-9]{0,4})(?:/(?P<protocol>tcp|udp|sctp))?)?"
)


class _Entry(NamedTuple):
    """A subnet for a port. Port 0 stands for all other ports, and protocol "" for all protocols."""

    subnet: Subnet
    port: int
    protocol: str

    def matches(self, port: PortConfig, *numbers: int) -> bool:
        return self.port in numbers and self.protocol in ("", port.Protocol or "tcp")


def check_publish_address(labels: Mapping[str, str], ports: Sequence[PortConfig]) -> None:
    """Reject an invalid label, or one for a port that is not published. Errors: InvalidSpec."""
    for entry in _parse(labels[LABEL]) if LABEL in labels else ():
        if entry.port and not any(entry.matches(port, _get_number(port)) for port in ports):
            name = f"{entry.port}/{entry.protocol}".rstrip("/")
            raise InvalidSpec(
                f"label {LABEL}: the service does not publish the port {name}: "
                "name a published port, or remove this entry"
            )


def get_subnets(
    labels: Mapping[str, str], port: PortConfig, ports: Sequence[PortConfig]
) -> tuple[Subnet, ...] | None:
    """Return the subnets on which one of a service's `ports` is published; None for all addresses.

    This fails closed: an invalid label, which an older release may have stored, closes the port.
    If the label was written for other ports, as after a rollback, all of its subnets apply.
    """
    if LABEL not in labels:
        return None
    try:
        entries = _parse(labels[LABEL])
    except InvalidSpec:
        return ()
    selected = [entry for entry in entries if entry.matches(port, _get_number(port))]
    selected = selected or [entry for entry in entries if not entry.port]
    if not selected and all(
        any(entry.matches(other, other.PublishedPort, other.TargetPort) for other in ports)
        for entry in entries
    ):
        return None
    return _without_contained({entry.subnet for entry in selected or entries})


def list_host_mode_subnets(
    labels: Mapping[str, str], ports: Sequence[PortConfig]
) -> list[tuple[Subnet, ...] | None]:
    """Return the result of `get_subnets` for each port in host mode."""
    return [
        get_subnets(labels, port, ports) for port in ports if port.PublishMode == PublishMode.HOST
    ]


def is_supported_by(node: NodeDescription) -> bool:
    """Return whether a node's release can publish a port on some addresses only."""
    return not node.Engine.EngineVersion.startswith(_RELEASES_WITHOUT_SUPPORT)


def _get_number(port: PortConfig) -> int:
    return port.PublishedPort or port.TargetPort


def _without_contained(subnets: set[Subnet]) -> tuple[Subnet, ...]:
    """Return the subnets that no other one contains, in order: nftables refuses overlaps."""
    kept: list[Subnet] = []
    for subnet in sorted(subnets, key=lambda net: (net.version, int(net[0]), net.prefixlen)):
        if not kept or subnet[0] not in kept[-1]:
            kept.append(subnet)
    return tuple(kept)


def _parse(text: str) -> tuple[_Entry, ...]:
    if len(text) > _MAX_LENGTH:
        raise InvalidSpec(f"label {LABEL}: the value is longer than {_MAX_LENGTH} characters")
    return _parse_entries(text)


@lru_cache(maxsize=256)
def _parse_entries(text: str) -> tuple[_Entry, ...]:
    return tuple(_parse_entry(part.strip(" \t\n\"'")) for part in text.split(","))


def _parse_entry(text: str) -> _Entry:
    match = _ENTRY.fullmatch(text.lower())
    try:
        subnet = parse_cidr(text if match is None else match["bracketed"] or match["plain"])
    except ValueError as error:
        raise InvalidSpec(
            f"label {LABEL}: {text[:100]!r} is not ADDRESS[:PORT[/PROTOCOL]]: "
            "write 127.0.0.1, 10.0.0.0/24:8080 or [::1]:53/udp"
        ) from error
    if subnet.num_addresses == 1 and subnet[0].is_unspecified:
        subnet = ip_network(f"{subnet[0]}/0")
    if match is None:
        return _Entry(subnet, 0, "")
    return _Entry(subnet, int(match["port"] or 0), match["protocol"] or "")

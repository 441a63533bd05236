"""The label `skep.publish.address`, which limits a service's ports to some addresses of a node.

Its value is a list of `ADDRESS[:PORT[/PROTOCOL]]`. ADDRESS may be a subnet, since nodes' addresses
differ. PORT is the published port, or the target port if the published port is chosen by Skep.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final

from skep.api.labels.table.networks import PUBLISH_ADDRESS, PortAddress, Subnet
from skep.api.types.cluster_networks import PortConfig, PublishMode
from skep.api.types.nodes import NodeDescription

_RELEASES_WITHOUT_SUPPORT: Final = ("0.1.", "0.2.")


def check_publish_address(labels: Mapping[str, str], ports: Sequence[PortConfig]) -> None:
    """Reject an invalid label, or one for a port that is not published. Errors: InvalidSpec."""
    for entry in PUBLISH_ADDRESS.parse(labels):
        if entry.port and not any(_matches(entry, port, _get_port_number(port)) for port in ports):
            name = f"{entry.port}/{entry.protocol}".rstrip("/")
            raise PUBLISH_ADDRESS.error(
                f"the service does not publish the port {name}: "
                "name a published port, or remove this entry"
            )


def get_subnets(
    labels: Mapping[str, str], port: PortConfig, ports: Sequence[PortConfig]
) -> tuple[Subnet, ...] | None:
    """Return the subnets on which one of a service's `ports` is published; None for all addresses.

    This fails closed: an invalid label, which an older release may have stored, closes the port.
    If the label was written for other ports, as after a rollback, all of its subnets apply.
    """
    if not PUBLISH_ADDRESS.is_set(labels):
        return None
    if not (entries := PUBLISH_ADDRESS.read(labels)):
        return ()
    selected = [entry for entry in entries if _matches(entry, port, _get_port_number(port))]
    selected = selected or [entry for entry in entries if not entry.port]
    if not selected and all(
        any(_matches(entry, other, other.PublishedPort, other.TargetPort) for other in ports)
        for entry in entries
    ):
        return None
    return _drop_nested_subnets({entry.subnet for entry in selected or entries})


def list_host_mode_subnets(
    labels: Mapping[str, str], ports: Sequence[PortConfig]
) -> list[tuple[Subnet, ...] | None]:
    """Return the result of `get_subnets` for each port in host mode."""
    return [
        get_subnets(labels, port, ports) for port in ports if port.PublishMode == PublishMode.HOST
    ]


def is_supported_by(node: NodeDescription) -> bool:
    """Return whether a node's release can restrict a published port to specific addresses."""
    return not node.Engine.EngineVersion.startswith(_RELEASES_WITHOUT_SUPPORT)


def _matches(entry: PortAddress, port: PortConfig, *numbers: int) -> bool:
    return entry.port in numbers and entry.protocol in ("", port.Protocol or "tcp")


def _get_port_number(port: PortConfig) -> int:
    return port.PublishedPort or port.TargetPort


def _drop_nested_subnets(subnets: set[Subnet]) -> tuple[Subnet, ...]:
    """Sort subnets and drop any that another contains, since nftables rejects overlaps."""
    kept: list[Subnet] = []
    for subnet in sorted(subnets, key=lambda net: (net.version, int(net[0]), net.prefixlen)):
        if not kept or subnet[0] not in kept[-1]:
            kept.append(subnet)
    return tuple(kept)

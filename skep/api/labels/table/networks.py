"""The labels for published ports, DNS names and overlay networks."""

from __future__ import annotations

import re
from functools import lru_cache
from ipaddress import IPv4Network, IPv6Network, ip_network
from typing import Final, NamedTuple

from msgspec.structs import replace

from skep.api.addresses import parse_cidr
from skep.api.labels.row import Access, Label, LabelScope, Prerequisite, Topic
from skep.api.labels.table.http import HTTP_HOST, HTTP_PREVIEW_HOST
from skep.api.labels.value_types import (
    AUTO,
    MAX_PORT,
    choice,
    duration,
    integer,
    match,
    parse_duration,
    sequence,
)
from skep.api.types.cluster_networks import PublishMode
from skep.api.types.services import ServiceSpec

PUBLISHED_PORTS: Final = Topic("settings of published ports", "reference/networks.md")
NAMES: Final = Topic("names of starting tasks", "reference/compose-files.md#names")
OVERLAYS: Final = Topic("overlay networks", "reference/networks.md")

Subnet = IPv4Network | IPv6Network

_PORT: Final = integer(1, MAX_PORT, f"a port from 1 to {MAX_PORT}")
_ADDRESS: Final = (
    r"(?:\[(?P<bracketed>[^\]]+)\]|(?P<plain>[0-9./]+))"
    r"(?::(?P<port>[1-9][0-9]{0,4})(?:/(?P<protocol>tcp|udp|sctp))?)?"
)
_ROTATION_INTERVAL: Final = duration(minimum="5s", example="15m or 2d")


class PortAddress(NamedTuple):
    """A subnet to publish a port on. Port 0 matches unlisted ports; protocol "" matches any."""

    subnet: Subnet
    port: int
    protocol: str


@lru_cache(maxsize=256)
def _parse_addresses(text: str) -> tuple[PortAddress, ...]:
    return tuple(_parse_address(part.strip(" \t\n\"'")) for part in text.split(","))


def _parse_address(text: str) -> PortAddress:
    entry = re.fullmatch(_ADDRESS, text.lower())
    try:
        subnet = parse_cidr(text if entry is None else entry["bracketed"] or entry["plain"])
    except ValueError:
        raise ValueError(
            f"{text[:100]!r} is not ADDRESS[:PORT[/PROTOCOL]]: "
            "write 127.0.0.1, 10.0.0.0/24:8080 or [::1]:53/udp"
        ) from None
    if subnet.num_addresses == 1 and subnet[0].is_unspecified:
        subnet = ip_network(f"{subnet[0]}/0")
    if entry is None:
        return PortAddress(subnet, 0, "")
    return PortAddress(subnet, int(entry["port"] or 0), entry["protocol"] or "")


def _respell_duration(text: str) -> str:
    """Format a duration as whole hours, minutes or seconds; return "" if that is impossible."""
    duration_ns = parse_duration(text) or 0
    for unit, unit_s in (("h", 3600), ("m", 60), ("s", 1)):
        count, rest_ns = divmod(duration_ns, unit_s * 10**9)
        if not rest_ns:
            return f"{count}{unit}"
    return ""


def _may_use_ingress(spec: ServiceSpec) -> bool:
    ports = spec.EndpointSpec.Ports if spec.EndpointSpec else []
    has_hosts = HTTP_HOST.is_set(spec.Labels) or HTTP_PREVIEW_HOST.is_set(spec.Labels)
    return has_hosts or any(port.PublishMode != PublishMode.HOST for port in ports)


_NEEDS_INGRESS: Final = Prerequisite(
    f"a port that is published through the routing mesh (--publish), or {HTTP_HOST}",
    is_met_by_service=_may_use_ingress,
    is_required=False,
)
INGRESS_POLICY: Final = Label(
    name="skep.ingress.policy",
    type=choice(("cluster", "local"), ignores_case=False),
    topic=PUBLISHED_PORTS,
    since="0.1.0",
    access=Access.USER,
    default="cluster",
    needs=(_NEEDS_INGRESS,),
    may_be_empty=True,
    is_raw=True,
    help="With `local`, each node forwards only to its own tasks, which then see their clients' "
    "addresses.",
)
INGRESS_HEALTH_PORT: Final = Label(
    name="skep.ingress.health-port",
    type=replace(_PORT, respell=lambda text: text.removesuffix("/tcp")),
    topic=PUBLISHED_PORTS,
    since="0.1.0",
    access=Access.USER,
    needs=(_NEEDS_INGRESS,),
    may_be_empty=True,
    is_raw=True,
    help="An HTTP health check port on which each node tells load balancers whether it accepts the "
    "service's connections.",
)
PUBLISH_ADDRESS: Final = Label(
    name="skep.publish.address",
    type=sequence("a list of ADDRESS[:PORT[/PROTOCOL]]", _parse_addresses),
    topic=PUBLISHED_PORTS,
    since="0.3.0",
    access=Access.USER,
    default_note="all addresses",
    needs=(
        Prerequisite(
            "a published port (--publish)",
            is_met_by_service=lambda spec: spec.EndpointSpec and spec.EndpointSpec.Ports,
            is_required=False,
        ),
    ),
    max_length=4096,
    is_raw=True,
    is_public=True,
    help="Publishes the ports only on these addresses or subnets of each node.",
)
DNS_EARLY: Final = Label(
    name="skep.dns.early",
    type=AUTO,
    topic=NAMES,
    since="0.4.0",
    access=Access.USER,
    default="off",
    is_raw=True,
    help="The service's DNS names resolve to its tasks before they are healthy, as in Compose.",
)
OVERLAY_KEY_ROTATION: Final = Label(
    name="skep.overlay.key-rotation",
    type=replace(
        _ROTATION_INTERVAL,
        parse=lambda text: _ROTATION_INTERVAL.parse(match("[0-9]{1,6}[smh]", text)[0]),
        respell=_respell_duration,
    ),
    topic=OVERLAYS,
    since="0.1.0",
    scopes=(LabelScope.SWARM,),
    default="12h",
    may_be_empty=True,
    is_raw=True,
    help="The key rotation interval for encrypted overlay networks.",
)
OVERLAY_PORT: Final = Label(
    name="skep.overlay.port",
    type=_PORT,
    topic=OVERLAYS,
    since="0.1.0",
    scopes=(LabelScope.NETWORK_OPTIONS,),
    default="4789",
    default_note="a `--data-path-port` of the swarm overrides the option",
    is_raw=True,
    help="The UDP port of the network's VXLAN traffic.",
)

"""Read a service's `ports`, and convert them to the ports of its endpoint spec.

The spec has no field for host addresses, so they are stored in the publish address label.
"""

from __future__ import annotations

import ipaddress
import re
from collections.abc import Sequence
from typing import Final

from skep.api.types.cluster_networks import PortConfig
from skep.client.compose.core.readers import list_of, one_of, read_text, section_of, short_or_long
from skep.client.compose.core.report import InvalidValue
from skep.client.compose.core.support import compose_only, ignored
from skep.client.compose.core.values import Section, Value

_PROTOCOLS: Final = ("tcp", "udp", "sctp")
_RANGE: Final = re.compile(r"([0-9]{1,5})(?:-([0-9]{1,5}))?")
_MAX_PORT: Final = 65535
_VALUES_PER_PORT: Final = 5  # how much each port counts against the limit on parsed values
_MAX_LISTED_PORTS: Final = 50  # the publish address label has a length limit
_UNASSIGNED: Final = range(1)  # port 0, which lets the managers assign a port


def read_ports(value: Value) -> list[Section]:
    """Read `ports`, and return a section for each port of each range."""
    return [port for ports in _read_entries(value) for port in ports]


def _parse_range(text: str) -> range:
    match = _RANGE.fullmatch(text)
    if match is None or not int(match[1]) <= int(match[2] or match[1]) <= _MAX_PORT:
        raise InvalidValue(f"a port must be a number up to {_MAX_PORT}, or a range: 8000-8010")
    return range(int(match[1]), int(match[2] or match[1]) + 1)


def _read_range(value: Value) -> range:
    text = str(value.as_scalar())
    return _parse_range(text) if text else _UNASSIGNED


def _parse_address(text: str) -> str:
    """Return an IP address in canonical form; "" for all addresses."""
    try:
        address = ipaddress.ip_address(text.removeprefix("[").removesuffix("]") or "::")
    except ValueError:
        raise InvalidValue("the host's address must be an IP address") from None
    return "" if address.is_unspecified else str(address)


def _read_short_form(value: Value) -> list[Section]:
    """Read `[[ADDRESS:]PUBLISHED:]TARGET[/PROTOCOL]`."""
    rest, _, target = str(value.as_scalar()).rpartition(":")
    address, _, published = rest.rpartition(":")
    target, _, protocol = target.partition("/")
    if protocol.lower() not in ("", *_PROTOCOLS):
        raise InvalidValue(f"the protocol must be one of {', '.join(_PROTOCOLS)}")
    port = Section(
        value.location,
        target=_parse_range(target),
        published=_parse_range(published) if published else _UNASSIGNED,
        host_ip=_parse_address(address) if address else "",
        protocol=protocol.lower() or "tcp",
        mode="ingress",
    )
    return _expand_ranges(port, value)


def _expand_ranges(port: Section, value: Value) -> list[Section]:
    targets, published = port.get("target", _UNASSIGNED), port.get("published", _UNASSIGNED)
    value.report.spend(value.location, _VALUES_PER_PORT * max(len(targets), len(published)))
    if len(targets) == len(published):
        pairs = list(zip(targets, published, strict=True))
    elif len(targets) == 1 or published == _UNASSIGNED:
        pairs = [(target, number) for target in targets for number in published]
        if len(published) > 1 and value.report.is_compose:
            value.report.warn(value.location, "all ports of the range are published, not only one")
    else:
        raise InvalidValue("the two ranges of ports differ in length")
    # Docker sorts the target ports of a range as strings, not as numbers.
    pairs.sort(key=lambda pair: str(pair[0]))
    ports = [port.copy() for _ in pairs]
    for expanded, (target, number) in zip(ports, pairs, strict=True):
        expanded.update(target=target, published=number)
    return ports


_read_long_form: Final = section_of(
    {
        "target": _read_range,
        "published": _read_range,
        "protocol": one_of(*_PROTOCOLS),
        "mode": one_of("ingress", "host"),
        "host_ip": compose_only(lambda value: _parse_address(value.as_text())),
        "name": compose_only(read_text),
        "app_protocol": compose_only(ignored("it is only a hint")),
    },
    required=["target"],
)
_read_entries: Final = list_of(
    short_or_long(_read_short_form, lambda value: _expand_ranges(_read_long_form(value), value))
)


def identify_port(port: Section) -> tuple[int, int, str]:
    """Return the key that identifies a port within its service, regardless of host address."""
    return port["published"], port["target"], port.get("protocol") or "tcp"


def convert_ports(ports: Sequence[Section]) -> list[PortConfig]:
    """Return the ports in Docker's order. A port with several addresses is listed once."""
    configs = {
        (identify_port(port), port.get("mode") or "ingress"): PortConfig(
            Name=port.get("name", ""),
            Protocol=port.get("protocol", ""),
            TargetPort=port["target"],
            PublishedPort=port["published"],
            PublishMode=port.get("mode", ""),
        )
        for port in ports
    }
    return sorted(configs.values(), key=lambda config: config.PublishedPort)


def list_publish_addresses(ports: Sequence[Section]) -> list[str]:
    """Return the entries of the label that binds published ports to specific host addresses."""
    addresses: dict[tuple[int, int, str], set[str]] = {}
    for port in ports:
        addresses.setdefault(identify_port(port), set()).add(port.get("host_ip", ""))
    if len(addresses) > _MAX_LISTED_PORTS and len(set(map(frozenset, addresses.values()))) == 1:
        shared = next(iter(addresses.values()))
        return [] if "" in shared else sorted(shared)
    return [
        f"{f'[{address}]' if ':' in address else address}:{published or target}/{protocol}"
        for (published, target, protocol), host_ips in addresses.items()
        if "" not in host_ips
        for address in sorted(host_ips)
    ]

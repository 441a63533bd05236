"""Compute the entitlements that networks, endpoints and published ports require."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from skep.api.access.fields.rules import HARMLESS, FieldRule, apply_rules, require_if
from skep.api.access.rights import Requirement
from skep.api.types.auth.access import AccessScope, Entitlement
from skep.api.types.networks import IPAM, IPAMConfig, NetworkConfigReference, NetworkCreateRequest

_HOST_NETWORKING: Final = Entitlement.HOST_NETWORKING
_HARMLESS_DRIVERS: Final = frozenset({"", "bridge", "overlay"})
SUBINTERFACE_DRIVERS: Final = frozenset({"macvlan", "ipvlan"})
_HARMLESS_OPTIONS: Final = frozenset(
    {
        "encrypted",
        "com.docker.network.driver.mtu",
        "com.docker.network.container_iface_prefix",
        "com.docker.network.bridge.enable_icc",
        "com.docker.network.bridge.host_binding_ipv4",
    }
)
_HOST_OPTION_PREFIXES: Final = ("com.docker.network.bridge.", "parent", "macvlan_", "ipvlan_")
_INTERFACE_NAME_OPTION: Final = "com.docker.network.endpoint.ifname"
_SYSCTLS_OPTION: Final = "com.docker.network.endpoint.sysctls"


def list_network_requirements(request: NetworkCreateRequest) -> list[Requirement]:
    """Return the requirements of a new network."""
    return [
        *list_driver_requirements(request.Driver, request.Options or {}),
        *apply_rules(request, NETWORK_RULES),
    ]


def list_driver_requirements(driver: str, options: Mapping[str, str]) -> list[Requirement]:
    """Return the requirements of a network's driver and its options."""
    entitlement = _HOST_NETWORKING if driver in SUBINTERFACE_DRIVERS else None
    requirements = require_if(driver not in _HARMLESS_DRIVERS, f"Driver {driver}", entitlement)
    for key in sorted(options.keys() - _HARMLESS_OPTIONS):
        entitlement = _HOST_NETWORKING if key.startswith(_HOST_OPTION_PREFIXES) else None
        requirements.append(Requirement(f"Options {key}", entitlement))
    return requirements


def list_endpoint_requirements(options: Mapping[str, str], field: str) -> list[Requirement]:
    """Return the requirements of an endpoint's driver options."""
    return [
        Requirement(
            f"{field} {key}", Entitlement.SECURITY_OPTIONS if key == _SYSCTLS_OPTION else None
        )
        for key in options
        if key != _INTERFACE_NAME_OPTION
    ]


def list_port_requirements(
    first: int, last: int, scope: AccessScope | None, field: str
) -> list[Requirement]:
    """Return the requirements of published ports: none for 0 or for ports the scope allows."""
    ranges = map(parse_port_range, scope.Ports if scope else ())
    is_allowed = first == 0 or any(low <= first and last <= high for low, high in ranges)
    ports = str(first) if first == last else f"{first}-{last}"
    field = f"{field} (the scope's ports do not include {ports})"
    return require_if(not is_allowed, field, _HOST_NETWORKING)


def parse_port_range(text: str) -> tuple[int, int]:
    """Return the first and the last port of an entry in a valid scope's `Ports`."""
    first, _, last = text.partition("-")
    return int(first), int(last or first)


def _list_ipam_requirements(ipam: IPAM, field: str) -> list[Requirement]:
    # A custom subnet adds a host route, which could shadow an existing route.
    has_subnet = any(pool != IPAMConfig() for pool in ipam.Config)
    is_custom = ipam.Driver not in {"", "default"} or ipam.Options
    return [
        *require_if(has_subnet, f"{field}.Config", _HOST_NETWORKING),
        *require_if(is_custom, f"{field}.Driver or {field}.Options", None),
    ]


def _list_config_from_requirements(
    config_from: NetworkConfigReference, field: str
) -> list[Requirement]:
    return require_if(config_from.Network, field, _HOST_NETWORKING)


NETWORK_RULES: Final[Mapping[str, FieldRule]] = {
    **dict.fromkeys(("Name", "Labels", "CheckDuplicate", "Scope"), HARMLESS),
    **dict.fromkeys(("Internal", "Attachable", "EnableIPv4", "EnableIPv6"), HARMLESS),
    **dict.fromkeys(("Driver", "Options"), HARMLESS),  # see `list_driver_requirements`
    "Ingress": _HOST_NETWORKING,
    "ConfigOnly": _HOST_NETWORKING,
    "ConfigFrom": _list_config_from_requirements,
    "IPAM": _list_ipam_requirements,
}

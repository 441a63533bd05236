"""Parse and validate the driver options of networks (`--opt`) and endpoints (`--driver-opt`)."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Mapping
from itertools import count

from msgspec import Struct

from engine.networks.core.link_names import DUMMY_PREFIX
from skep.api.addresses import parse_ip
from skep.api.errors import InvalidArgument, NotFound, Unsupported

DRIVERS = frozenset({"bridge", "macvlan", "ipvlan"})
_DOCKER_PREFIX = "com.docker.network."
_BRIDGE_PREFIX = "com.docker.network.bridge."
_MTU_OPTION = "com.docker.network.driver.mtu"
_IFACE_PREFIX_OPTION = "com.docker.network.container_iface_prefix"
_IFNAME_OPTION = "com.docker.network.endpoint.ifname"
ENDPOINT_OPTIONS = frozenset({_IFNAME_OPTION, "com.docker.network.endpoint.sysctls"})
_INTERFACE_NAME = re.compile(r"[a-zA-Z0-9][a-zA-Z0-9_.-]{0,14}")
# `lo` always exists, and `all` and `default` are reserved for the per-interface sysctls.
_RESERVED_INTERFACES = ("lo", "all", "default")
_COMMON_OPTIONS = (_MTU_OPTION, _IFACE_PREFIX_OPTION)
_BRIDGE_OPTIONS = tuple(
    _BRIDGE_PREFIX + name
    for name in (
        "name",
        "enable_icc",
        "enable_ip_masquerade",
        "inhibit_ipv4",
        "host_binding_ipv4",
        "gateway_mode_ipv4",
        "gateway_mode_ipv6",
    )
)
# These options are rejected rather than ignored. Ignoring them would send traffic from the wrong
# address, or accept it on the wrong interfaces.
_UNSUPPORTED_OPTIONS = (
    "com.docker.network.host_ipv4",
    "com.docker.network.host_ipv6",
    "com.docker.network.bridge.trusted_host_interfaces",
)
_MODES = {"macvlan": ("bridge", "private", "vepa", "passthru"), "ipvlan": ("l2", "l3", "l3s")}


_GATEWAY_MODES = ("nat", "nat-unprotected", "routed", "isolated")


class UnsupportedNetworkOption(Unsupported):
    """A Docker option is unsupported, and ignoring it would expose ports or misroute traffic."""

    def __init__(self, option: str) -> None:
        super().__init__(f"the network option {option} is not supported: leave it out")


class NoSuchNetworkDriver(NotFound):
    """The driver is neither built in nor a plugin."""

    def __init__(self, driver: str, reason: str = "") -> None:
        reason = reason or f'plugin "{driver}" not found'
        super().__init__(f'could not find network driver "{driver}": {reason}')


class NetworkOptions(Struct, frozen=True, kw_only=True):
    """The effective options of a network; the fields match `NetworkRecord`.

    routed:        the IP versions (4, 6) that use no NAT.
    unprotected:   the IP versions for which all ports are open to any host that can route to them.
    isolated:      the IP versions over which containers cannot reach the host.
    inhibit_ipv4:  the bridge gets no IPv4 address, so another machine can be the gateway.
    """

    bridge: str = ""
    parent: str = ""
    mode: str = ""
    mtu: int = 0
    icc: bool = True
    masquerade: bool = True
    host_ip: str = ""
    prefix: str = "eth"
    routed: tuple[int, ...] = ()
    unprotected: tuple[int, ...] = ()
    isolated: tuple[int, ...] = ()
    inhibit_ipv4: bool = False


def parse_options(
    driver: str,
    options: Mapping[str, str],
    network_id: str,
    default_mtu: int,
    *,
    internal: bool = False,
) -> NetworkOptions:
    """Parse the driver options of a network, and fill in defaults.

    Errors:  InvalidArgument, NoSuchNetworkDriver, UnsupportedNetworkOption.
    """
    if driver not in DRIVERS:
        raise NoSuchNetworkDriver(driver)
    for option in _UNSUPPORTED_OPTIONS:
        if options.get(option):
            raise UnsupportedNetworkOption(option)
    prefix = options.get(_IFACE_PREFIX_OPTION, "") or "eth"
    # The prefix must leave room for an interface number of three digits.
    if not _INTERFACE_NAME.fullmatch(f"{prefix}999"):
        raise InvalidArgument(f"invalid value {prefix!r} of the option {_IFACE_PREFIX_OPTION}")
    if driver == "bridge":
        parsed = _parse_bridge_options(options, network_id, default_mtu, prefix)
        if parsed.isolated and not internal:
            raise InvalidArgument(
                "gateway mode 'isolated' can only be used for an internal network"
            )
        return parsed
    return _parse_subinterface_options(driver, options, network_id, prefix)


def _parse_bridge_options(
    options: Mapping[str, str], network_id: str, default_mtu: int, prefix: str
) -> NetworkOptions:
    name = options.get(_BRIDGE_PREFIX + "name", "") or f"br-{network_id[:12]}"
    if not _INTERFACE_NAME.fullmatch(name):
        raise InvalidArgument(f"invalid bridge name: {name}")
    modes = {family: _parse_gateway_mode(options, family) for family in (4, 6)}
    return NetworkOptions(
        bridge=name,
        mtu=_parse_mtu(options.get(_MTU_OPTION, ""), default_mtu),
        icc=_parse_bool(options, "enable_icc"),
        masquerade=_parse_bool(options, "enable_ip_masquerade"),
        host_ip=_parse_host_ip(options.get(_BRIDGE_PREFIX + "host_binding_ipv4", "")),
        prefix=prefix,
        routed=_families_with_mode(modes, "routed"),
        unprotected=_families_with_mode(modes, "nat-unprotected"),
        isolated=_families_with_mode(modes, "isolated"),
        inhibit_ipv4=_parse_bool(options, "inhibit_ipv4", default="false"),
    )


def find_unknown_options(driver: str, options: Mapping[str, str]) -> list[str]:
    """Return the options with Docker's prefix that have no effect on this driver."""
    supported = {*_COMMON_OPTIONS, *(_BRIDGE_OPTIONS if driver == "bridge" else ())}
    return sorted(
        option
        for option in options
        if option.startswith(_DOCKER_PREFIX) and option not in supported
    )


def parse_interface_name(options: Mapping[str, str]) -> str:
    """Return the interface name that an endpoint's options request, or "" if there is none.

    Errors:  InvalidArgument.
    """
    name = options.get(_IFNAME_OPTION, "")
    if name and (not _INTERFACE_NAME.fullmatch(name) or name in _RESERVED_INTERFACES):
        raise InvalidArgument(f"invalid value {name!r} of the option {_IFNAME_OPTION}")
    return name


def choose_interface_names(
    endpoints: Iterable[tuple[str, Mapping[str, str]]], taken: Collection[str] = ()
) -> list[str]:
    """Choose names for a container's new interfaces, given each endpoint's prefix and options.

    `taken` holds the names of the existing interfaces. Requested names are assigned first, so that
    generated names cannot collide with them.
    Errors:  InvalidArgument.
    """
    used_names = {*taken}
    prefixes, names = [], []
    for prefix, options in endpoints:
        name = parse_interface_name(options)
        if name in used_names:
            raise InvalidArgument(f"another interface of the container has the name {name}")
        used_names |= {name} if name else set()
        prefixes.append(prefix)
        names.append(name)
    for index, prefix in enumerate(prefixes):
        if not names[index]:
            names[index] = next(
                name for number in count() if (name := f"{prefix}{number}") not in used_names
            )
            used_names.add(names[index])
    return names


def _parse_gateway_mode(options: Mapping[str, str], family: int) -> str:
    mode = options.get(f"{_BRIDGE_PREFIX}gateway_mode_ipv{family}", "") or _GATEWAY_MODES[0]
    if mode not in _GATEWAY_MODES:
        raise InvalidArgument(
            f"unknown gateway mode {mode}: expected one of {', '.join(_GATEWAY_MODES)}"
        )
    return mode


def _families_with_mode(modes: Mapping[int, str], selected: str) -> tuple[int, ...]:
    return tuple(family for family, mode in modes.items() if mode == selected)


def _parse_subinterface_options(
    driver: str, options: Mapping[str, str], network_id: str, prefix: str
) -> NetworkOptions:
    mode = options.get(f"{driver}_mode", "") or _MODES[driver][0]
    if mode not in _MODES[driver]:
        raise InvalidArgument(
            f"requested {driver} mode '{mode}' is not valid, '{_MODES[driver][0]}' mode is the "
            f"{driver} driver default"
        )
    parent = options.get("parent", "") or f"{DUMMY_PREFIX}{network_id[:12]}"
    if parent == "lo":
        raise InvalidArgument(f"loopback interface is not a valid {driver} parent link")
    if not _INTERFACE_NAME.fullmatch(parent):
        raise InvalidArgument(f"invalid parent interface: {parent}")
    return NetworkOptions(
        parent=parent, mode=mode, mtu=_parse_mtu(options.get(_MTU_OPTION, ""), 0), prefix=prefix
    )


def _parse_bool(options: Mapping[str, str], name: str, *, default: str = "true") -> bool:
    text = (options.get(_BRIDGE_PREFIX + name, "") or default).lower()
    if text not in {"true", "false", "1", "0"}:
        raise InvalidArgument(f"invalid value {text!r} of the option {_BRIDGE_PREFIX}{name}")
    return text in {"true", "1"}


def _parse_mtu(text: str, default: int) -> int:
    if not text:
        return default
    if not (text.isascii() and text.isdigit() and len(text) < 20 and 68 <= int(text) <= 65535):
        raise InvalidArgument(f"invalid value {text!r} of the option {_MTU_OPTION}")
    return int(text)


def _parse_host_ip(text: str) -> str:
    try:
        return str(parse_ip(text)) if text else ""
    except ValueError as error:
        raise InvalidArgument(f"invalid host address {text}") from error

"""Validate specs of the cluster's networks."""

from __future__ import annotations

from ipaddress import IPv4Network, IPv6Network, ip_address

from manager.allocator.core.networks import LAST_VNI, VNI_OPTION, has_default_ipam, parse_vnis
from manager.state.core.names import check_dns_name
from manager.state.core.node_local import NODE_LOCAL_DRIVERS, PREDEFINED_LABEL
from manager.state.core.storable import check_storable
from skep.api.addresses import parse_cidr, parse_ip
from skep.api.cluster_errors import InvalidSpec, rpc_text
from skep.api.errors import Forbidden
from skep.api.node_networks import is_node_local
from skep.api.types.cluster_networks import ClusterIPAMConfig, IPAMOptions, NetworkSpec
from skep.api.types.objects import Driver

INTERNAL_LABEL = "com.docker.swarm.internal"

_MTU_OPTION = "com.docker.network.driver.mtu"
_MIN_MTU, _MAX_MTU = 68, 65535

_IPV4 = 4
# A subnet needs room for containers besides its network, gateway and broadcast addresses.
_RESERVED_ADDRESSES = 2

Subnet = IPv4Network | IPv6Network


class InternalLabel(Forbidden):
    """The label is reserved for the managers' own networks."""

    def __init__(self, label: str) -> None:
        kind = "predefined internal" if label == INTERNAL_LABEL else "internally created predefined"
        text = f"label {label} is for {kind} networks and cannot be applied by users"
        super().__init__(rpc_text("PermissionDenied", text))


def check_network_spec(spec: NetworkSpec) -> None:
    """Reject an invalid network. Errors: InvalidSpec, InternalLabel."""
    check_dns_name(spec.Name)
    for label in (INTERNAL_LABEL, PREDEFINED_LABEL):
        if label in spec.Labels:
            raise InternalLabel(label)
    if is_node_local(spec):
        _check_node_local(spec)
    else:
        _check_overlay(spec)
    if spec.Ingress:
        _check_ingress(spec)
    if spec.IPAMOptions is not None:
        for config in spec.IPAMOptions.Configs:
            _check_pool(config)
    check_storable(spec)


def _check_node_local(spec: NetworkSpec) -> None:
    """Validate a node-local network. Each node validates the driver options when it creates it."""
    driver, ipam = spec.DriverConfiguration or Driver(), spec.IPAMOptions or IPAMOptions()
    if driver.Name in {"host", "null"}:
        raise InvalidSpec(f'only one instance of "{driver.Name}" network is allowed')
    # A request that sets the scope comes from a daemon, which has checked that the plugin exists.
    if driver.Name not in NODE_LOCAL_DRIVERS and spec.Scope != "swarm":
        raise InvalidSpec(
            f"plugin {driver.Name} not supported here: run `docker network create --scope swarm` "
            "on a manager with the plugin, and declare the network as external in a stack"
        )
    if spec.Ingress:
        raise InvalidSpec("the ingress network must have the driver overlay")
    if driver.Name in NODE_LOCAL_DRIVERS and "encrypted" in driver.Options:
        raise InvalidSpec("only overlay networks can be encrypted")
    has_ipam = ipam.Configs or ipam.Driver.Options or not has_default_ipam(spec)
    if spec.ConfigFrom is not None and (has_ipam or driver.Options or spec.IPv6Enabled):
        raise InvalidSpec(
            "a network with --config-from takes its addresses and options from each node's "
            f"network {spec.ConfigFrom.Network}: set them there"
        )


def _check_overlay(spec: NetworkSpec) -> None:
    _check_driver(spec.DriverConfiguration)
    if spec.ConfigFrom is not None:
        raise InvalidSpec(
            f"config-from {spec.ConfigFrom.Network}: an overlay network is the same on all nodes, "
            "and cannot take its configuration from them"
        )
    if spec.IPAMOptions is not None and not has_default_ipam(spec):
        raise InvalidSpec(f"plugin {spec.IPAMOptions.Driver.Name} not supported")


def _check_driver(driver: Driver | None) -> None:
    if driver is None:
        return
    if not driver.Name:
        raise InvalidSpec("driver name: if driver is specified name is required")
    if driver.Name.lower() != "overlay":
        raise InvalidSpec("a network with the scope local belongs to a node: create it there")
    _check_vnis(driver.Options.get(VNI_OPTION, ""))
    _check_mtu(driver.Options.get(_MTU_OPTION, ""))


def _check_vnis(text: str) -> None:
    vnis = parse_vnis(text)
    is_valid = all(0 < vni <= LAST_VNI for vni in vnis) and len(vnis) == len(set(vnis))
    if text and not (vnis and is_valid):
        raise InvalidSpec(f"invalid VXLAN ids {text!r}: expected numbers from 1 to {LAST_VNI}")


def _check_mtu(text: str) -> None:
    is_number = text.isascii() and text.isdecimal() and len(text) <= len(str(_MAX_MTU))
    if text and not (is_number and _MIN_MTU <= int(text) <= _MAX_MTU):
        raise InvalidSpec(f"invalid value {text!r} of the option {_MTU_OPTION}")


def _check_ingress(spec: NetworkSpec) -> None:
    if spec.Attachable:
        raise InvalidSpec("ingress network cannot be attachable")
    if spec.Internal:
        raise InvalidSpec("the ingress network cannot be internal")


def _check_pool(config: ClusterIPAMConfig) -> None:
    subnet = _parse_subnet(config.Subnet)
    if subnet is None:
        raise InvalidSpec(f"ipam configuration: invalid subnet {config.Subnet}")
    if config.Range:
        ip_range = _parse_subnet(config.Range)
        if ip_range is None:
            raise InvalidSpec(f"ipam configuration: invalid range {config.Range}")
        if ip_range[0] not in subnet:
            raise InvalidSpec(
                f"ipam configuration: subnet {config.Subnet} does not contain range {config.Range}"
            )
    if config.Gateway:
        _check_gateway(subnet, config)
    _check_usable_addresses(subnet, config)


def _check_gateway(subnet: Subnet, config: ClusterIPAMConfig) -> None:
    try:
        gateway = parse_ip(config.Gateway)
    except ValueError as error:
        raise InvalidSpec(f"ipam configuration: invalid gateway {config.Gateway}") from error
    if gateway not in subnet:
        raise InvalidSpec(
            f"ipam configuration: subnet {config.Subnet} does not contain gateway {config.Gateway}"
        )


def _check_usable_addresses(subnet: Subnet, config: ClusterIPAMConfig) -> None:
    """Reject a subnet without addresses for containers."""
    if subnet.is_multicast or subnet.is_loopback or subnet.num_addresses <= _RESERVED_ADDRESSES:
        raise InvalidSpec(f"ipam configuration: no available addresses in {config.Subnet}")
    reserved = {str(subnet[0]), str(subnet[-1])} if subnet.version == _IPV4 else {str(subnet[0])}
    if config.Gateway and str(ip_address(config.Gateway)) in reserved:
        raise InvalidSpec(
            f"ipam configuration: gateway {config.Gateway} stands for all of {config.Subnet}"
        )


def _parse_subnet(text: str) -> Subnet | None:
    """Parse a subnet in CIDR form; return None if it is invalid."""
    try:
        return parse_cidr(text) if "/" in text else None
    except ValueError:
        return None

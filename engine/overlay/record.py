"""Convert the managers' description of an overlay network into the engine's record."""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from engine.networks.core.tunnels import VxlanTunnel
from engine.networks.record import NetworkRecord, OverlayRecord, SubnetRecord
from engine.overlay.core.overlay import ENCRYPTED, default_mtu
from skep.api.errors import InvalidArgument
from skep.api.labels.table.networks import OVERLAY_PORT
from skep.api.types.cluster_networks import ClusterNetwork

_VNI_LIST_OPTION = "com.docker.network.driver.overlay.vxlanid_list"
_MTU_OPTION = "com.docker.network.driver.mtu"


class InvalidOverlayNetwork(InvalidArgument):
    """A swarm network has no subnets, or not exactly one VXLAN id per subnet."""

    def __init__(self, name: str) -> None:
        super().__init__(f"the network {name} has no subnets, or no VXLAN ids for them")


def build_overlay_record(network: ClusterNetwork, node_address: str) -> NetworkRecord:
    """Return the record of an overlay network. `node_address` is the data path address.

    Errors:  InvalidOverlayNetwork.
    """
    spec, options = network.Spec, network.DriverState.Options
    configs = network.IPAMOptions.Configs if network.IPAMOptions is not None else []
    vnis = [int(vni) for vni in options.get(_VNI_LIST_OPTION, "").split(",") if vni.isdecimal()]
    if not configs or len(configs) != len(vnis):
        raise InvalidOverlayNetwork(spec.Name)
    is_encrypted = _is_encrypted(network)
    return NetworkRecord(
        id=network.ID,
        name=spec.Name,
        driver="overlay",
        created_ns=0,
        subnets=[
            SubnetRecord(subnet=config.Subnet, gateway=config.Gateway, is_chosen_by_user=True)
            for config in configs
        ],
        ipv6=spec.IPv6Enabled,
        internal=spec.Internal,
        attachable=spec.Attachable,
        mtu=_parse_int_option(
            options, _MTU_OPTION, default_mtu(node_address, is_encrypted=is_encrypted)
        ),
        options={**options, ENCRYPTED: ""} if is_encrypted else dict(options),
        labels=dict(spec.Labels),
        owner=network.Owner,
        overlay=OverlayRecord(
            tunnels=[
                VxlanTunnel(config.Subnet, vni) for config, vni in zip(configs, vnis, strict=True)
            ],
            address=node_address,
            port=_parse_int_option(options, OVERLAY_PORT.name, OVERLAY_PORT.default_value),
            is_ingress=spec.Ingress,
        ),
    )


def has_explicit_mtu(network: NetworkRecord) -> bool:
    """Return whether the user has set the MTU of an overlay network."""
    return network.options.get(_MTU_OPTION, "").isdecimal()


def _is_encrypted(network: ClusterNetwork) -> bool:
    driver = network.Spec.DriverConfiguration
    requested: Iterable[str] = driver.Options if driver is not None else ()
    return ENCRYPTED in requested or ENCRYPTED in network.DriverState.Options


def _parse_int_option(options: Mapping[str, str], name: str, default: int) -> int:
    value = options.get(name, "")
    return int(value) if value.isdecimal() else default

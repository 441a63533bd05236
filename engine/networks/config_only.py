"""Config-only networks (`--config-only`, `--config-from`): templates with no kernel state.

Interfaces and subnets differ between the nodes of a cluster. If every node has a config-only
network with the same name, a single command can create a network on all nodes.
"""

from __future__ import annotations

from msgspec.structs import replace

from engine.networks.env import NetworksEnv
from engine.networks.record import NetworkRecord
from engine.networks.subnets import check_pools
from skep.api.errors import Forbidden, NotFound
from skep.api.ids import new_id
from skep.api.types.networks import IPAM, NetworkCreateRequest


class InvalidConfigNetwork(Forbidden):
    """The options of a config-only network, or of a network derived from it, are invalid."""


class ConfigNetworkNotFound(NotFound):
    """There is no config-only network with this name."""

    def __init__(self, name: str) -> None:
        super().__init__(f'configuration network "{name}" does not exist')


class ConfigNetworkInUse(Forbidden):
    """The config-only network cannot be removed, because another network was created from it."""

    def __init__(self, name: str) -> None:
        super().__init__(f'configuration network "{name}" is in use')


def build_config_only_record(env: NetworksEnv, request: NetworkCreateRequest) -> NetworkRecord:
    """Return the record of a config-only network. Containers cannot connect to it.

    Errors:  InvalidConfigNetwork, InvalidPool.
    """
    if request.Ingress or request.Internal or request.Attachable or request.Scope:
        raise InvalidConfigNetwork(
            "configuration network can only contain network specific fields. Network operator "
            "fields like [ ingress | internal | attachable | scope ] are not supported."
        )
    if _get_config_from(request):
        raise InvalidConfigNetwork(
            "a configuration network cannot depend on another configuration network"
        )
    check_pools(request)
    return NetworkRecord(
        id=new_id(),
        name=request.Name,
        driver="null",
        created_ns=env.events.now_ns(),
        ipv4=request.EnableIPv4 is not False,
        ipv6=bool(request.EnableIPv6),
        options=dict(request.Options or {}),
        labels=dict(request.Labels or {}),
        configuration=request.IPAM or IPAM(),
    )


def merge_config_from(env: NetworksEnv, request: NetworkCreateRequest) -> NetworkCreateRequest:
    """Merge the settings of the `--config-from` network, if any, into a create request.

    Errors:  ConfigNetworkNotFound, InvalidConfigNetwork.
    """
    name = _get_config_from(request)
    if not name:
        return request
    candidates = (network for network in env.store.unfiltered.all() if network.configuration)
    config_network = next((network for network in candidates if network.name == name), None)
    if config_network is None or config_network.configuration is None:
        raise ConfigNetworkNotFound(name)
    ipam = request.IPAM or IPAM()
    if (
        request.EnableIPv4 is False
        or request.EnableIPv6
        or request.Labels
        or ipam.Config
        or ipam.Options
        or ipam.Driver not in {"", "default"}
    ):
        raise InvalidConfigNetwork(
            "user-specified configurations are not supported if the network depends on a "
            "configuration network"
        )
    if request.Options:
        raise InvalidConfigNetwork(
            "network driver options are not supported if the network depends on a configuration "
            "network"
        )
    return replace(
        request,
        EnableIPv4=config_network.ipv4,
        EnableIPv6=config_network.ipv6,
        Options=config_network.options,
        Labels=config_network.labels,
        IPAM=config_network.configuration,
    )


def check_config_unused(env: NetworksEnv, record: NetworkRecord) -> None:
    """Check that no network was created from this config-only one. Errors: ConfigNetworkInUse."""
    is_config_only = record.configuration is not None
    networks = *env.store.unfiltered.all(), *env.store.pending.values()
    if is_config_only and any(network.config_from == record.name for network in networks):
        raise ConfigNetworkInUse(record.name)


def _get_config_from(request: NetworkCreateRequest) -> str:
    return request.ConfigFrom.Network if request.ConfigFrom else ""

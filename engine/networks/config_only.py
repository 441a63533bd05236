"""Configuration networks: templates for networks on this machine, without any effect in the kernel.

The nodes of a cluster differ in interfaces and subnets. With a configuration of the same name on
each, one command can create a network on all of them.
"""

from __future__ import annotations

from msgspec.structs import replace

from api.errors import Forbidden, NotFound
from api.ids import new_id
from api.types.networks import IPAM, NetworkCreateRequest
from engine.networks.env import NetworksEnv
from engine.networks.record import NetworkRecord
from engine.networks.subnets import check_pools


class BadConfiguration(Forbidden):
    """A configuration network and a network made from it contradict each other."""


class ConfigurationMissing(NotFound):
    """There is no configuration network with this name."""

    def __init__(self, name: str) -> None:
        super().__init__(f'configuration network "{name}" does not exist')


class ConfigurationInUse(Forbidden):
    """A network uses the configuration."""

    def __init__(self, name: str) -> None:
        super().__init__(f'configuration network "{name}" is in use')


def configuration_record(env: NetworksEnv, wanted: NetworkCreateRequest) -> NetworkRecord:
    """Return the record of a configuration network, which takes no containers.

    Errors:  BadConfiguration, BadPool.
    """
    if wanted.Ingress or wanted.Internal or wanted.Attachable or wanted.Scope:
        raise BadConfiguration(
            "configuration network can only contain network specific fields. Network operator "
            "fields like [ ingress | internal | attachable | scope ] are not supported."
        )
    if _source(wanted):
        raise BadConfiguration(
            "a configuration network cannot depend on another configuration network"
        )
    check_pools(wanted)
    return NetworkRecord(
        id=new_id(),
        name=wanted.Name,
        driver="null",
        created_ns=env.events.now_ns(),
        ipv4=wanted.EnableIPv4 is not False,
        ipv6=bool(wanted.EnableIPv6),
        options=dict(wanted.Options or {}),
        labels=dict(wanted.Labels or {}),
        configuration=wanted.IPAM or IPAM(),
    )


def configured(env: NetworksEnv, wanted: NetworkCreateRequest) -> NetworkCreateRequest:
    """Return a request merged with its configuration network, if it names one.

    Errors:  ConfigurationMissing, BadConfiguration.
    """
    name = _source(wanted)
    if not name:
        return wanted
    source = next((each for each in env.store.all() if each.name == name), None)
    if source is None or source.configuration is None:
        raise ConfigurationMissing(name)
    pools = wanted.IPAM or IPAM()
    if (
        wanted.EnableIPv4 is False
        or wanted.EnableIPv6
        or wanted.Labels
        or pools.Config
        or pools.Options
    ):
        raise BadConfiguration(
            "user-specified configurations are not supported if the network depends on a "
            "configuration network"
        )
    if wanted.Options:
        raise BadConfiguration(
            "network driver options are not supported if the network depends on a configuration "
            "network"
        )
    return replace(
        wanted,
        EnableIPv4=source.ipv4,
        EnableIPv6=source.ipv6,
        Options=source.options,
        Labels=source.labels,
        IPAM=source.configuration,
    )


def refuse_in_use(env: NetworksEnv, record: NetworkRecord) -> None:
    """Refuse to remove a configuration that networks use. Errors: ConfigurationInUse."""
    is_source = record.configuration is not None
    if is_source and any(each.config_from == record.name for each in env.store.all()):
        raise ConfigurationInUse(record.name)


def _source(wanted: NetworkCreateRequest) -> str:
    return wanted.ConfigFrom.Network if wanted.ConfigFrom else ""

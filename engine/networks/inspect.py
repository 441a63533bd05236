"""List and inspect networks: convert their records to the API type."""

from __future__ import annotations

import msgspec
from msgspec import UNSET

from engine.networks.core.network_filters import KEYS, matches
from engine.networks.env import NetworksEnv
from engine.networks.predefined import PREDEFINED_NAMES
from engine.networks.record import NetworkRecord, SandboxRecord, SubnetRecord
from engine.networks.sandbox import GATEWAY_SANDBOX
from skep.api.filters import Filters, InvalidFilter
from skep.api.types.networks import (
    IPAM,
    EndpointResource,
    IPAMConfig,
    IPAMStatus,
    Network,
    NetworkConfigReference,
    NetworkStatus,
)
from skep.process.times import to_api_time


async def inspect(env: NetworksEnv, ref: str) -> Network:
    """Return a network with the containers on it. Errors: NoSuchNetwork, AmbiguousPrefix."""
    record = env.store.get(ref)
    containers = {
        sandbox.container_id: _to_endpoint_resource(sandbox, record.id)
        for sandbox in env.store.list_attached_sandboxes(record.id)
        if sandbox.container_id != GATEWAY_SANDBOX
    }
    subnets = {str(subnet.network): subnet.status() for subnet in env.store.subnets(record.id)}
    return msgspec.structs.replace(
        to_network_summary(record), Containers=containers, Status=NetworkStatus(IPAMStatus(subnets))
    )


def to_network_summary(record: NetworkRecord) -> Network:
    """Convert a network record to the API type, without its containers."""
    subnets = [pool.subnet for pool in record.pools] or record.subnets
    return Network(
        Name=record.name,
        Id=record.id,
        Created=to_api_time(record.created_ns),
        Scope=record.scope,
        Driver=record.driver,
        EnableIPv4=record.ipv4,
        EnableIPv6=record.ipv6,
        IPAM=record.configuration
        or IPAM(
            Driver=record.ipam_driver or "default",
            Options=record.ipam_options or None,
            Config=[_to_ipam_config(subnet) for subnet in subnets],
        ),
        ConfigOnly=record.configuration is not None,
        ConfigFrom=NetworkConfigReference(record.config_from),
        Internal=record.internal,
        Attachable=record.attachable,
        Ingress=record.is_ingress,
        Options=record.options,
        Labels=record.labels,
    )


def _to_ipam_config(subnet: SubnetRecord) -> IPAMConfig:
    return IPAMConfig(
        Subnet=subnet.subnet,
        IPRange=subnet.ip_range or UNSET,
        Gateway=subnet.gateway or UNSET,
        AuxiliaryAddresses=subnet.auxiliary or UNSET,
    )


def _to_endpoint_resource(sandbox: SandboxRecord, network_id: str) -> EndpointResource:
    endpoint = next(endpoint for endpoint in sandbox.endpoints if endpoint.network_id == network_id)
    settings = endpoint.settings
    return EndpointResource(
        Name=sandbox.container_name,
        EndpointID=settings.EndpointID,
        MacAddress=settings.MacAddress,
        IPv4Address=f"{settings.IPAddress}/{settings.IPPrefixLen}" if settings.IPAddress else "",
        IPv6Address=(
            f"{settings.GlobalIPv6Address}/{settings.GlobalIPv6PrefixLen}"
            if settings.GlobalIPv6Address
            else ""
        ),
    )


async def list_networks(env: NetworksEnv, filters: Filters) -> list[Network]:
    """Return the networks that match all filters, oldest first. Errors: InvalidFilter."""
    filters.check(KEYS)
    dangling = filters.flag("dangling")
    kinds = set(filters.get("type", ()))
    if unknown := kinds - {"builtin", "custom"}:
        raise InvalidFilter(f"type={unknown.pop()}")
    networks = []
    for record in env.store.all():
        network = to_network_summary(record)
        kind = "builtin" if record.name in PREDEFINED_NAMES else "custom"
        is_dangling = kind == "custom" and not env.store.list_attached_sandboxes(record.id)
        if (
            matches(network, filters)
            and (not kinds or kind in kinds)
            and (dangling is None or dangling == is_dangling)
        ):
            networks.append(network)
    return networks

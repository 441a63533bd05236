"""Open a container's network sandbox."""

from __future__ import annotations

from contextlib import AsyncExitStack
from dataclasses import replace
from typing import Any

import msgspec

from engine.networks.close_sandbox import close_sandbox
from engine.networks.core.bindings import PortRequest, parse_port_requests
from engine.networks.core.firewall import PortMapping
from engine.networks.core.network_options import choose_interface_names
from engine.networks.default_gateway import (
    DefaultGateways,
    choose_gateways,
    select_port_mapping_endpoint,
)
from engine.networks.driver import EndpointOwner
from engine.networks.endpoint import create_endpoint, release_endpoint
from engine.networks.env import NetworksEnv
from engine.networks.events import publish_event
from engine.networks.gateway_bridge import create_gwbridge_endpoint, ensure_gwbridge, needs_gwbridge
from engine.networks.ports.network import UserNamespace
from engine.networks.publish import (
    PublishingFailed,
    build_port_map,
    forward_ports,
    release_ports,
    reserve_ports,
)
from engine.networks.record import EndpointRecord, NetworkRecord, SandboxRecord
from engine.networks.resolver import open_resolver
from engine.networks.sandbox import Sandbox, SandboxRequest
from engine.networks.subnets import check_no_overlap
from engine.networks.udp_flows import delete_host_flows, select_udp_ports
from skep.api.errors import SkepError
from skep.process.tasks import run_concurrently


async def open_sandbox(env: NetworksEnv, request: SandboxRequest) -> Sandbox:
    """Create a container's network namespace with endpoints, published ports and DNS.

    All changes are rolled back on failure or cancellation.
    Errors:  NoSuchNetwork, InvalidArgument, PublishingFailed, Internal.
    """
    port_requests = parse_port_requests(
        request.port_bindings, request.exposed, publish_all=request.publish_all
    )
    names = request.container_name, request.hostname
    async with env.drivers.reserve(request.container_id, names, request.endpoints) as requested:
        return await _open(env, replace(request, endpoints=requested), port_requests)


async def _open(
    env: NetworksEnv, request: SandboxRequest, port_requests: list[PortRequest]
) -> Sandbox:
    networks = [env.store.get(ref) for ref in request.endpoints]
    if env.store.sandbox(request.container_id) is not None:
        await close_sandbox(env, request.container_id)
    async with env.store.lock(request.container_id), AsyncExitStack() as undo:
        check_no_overlap(networks)
        endpoints = await _create_endpoints(env, request, networks, port_requests, undo)
        # Look up the networks again: one may have been removed during a plugin call.
        networks = [env.store.get(endpoint.network_id) for endpoint in endpoints]
        default_gateways = choose_gateways(list(zip(networks, endpoints, strict=True)))
        mappings = reserve_port_mappings(
            env, request.container_name, port_requests, default_gateways
        )
        undo.callback(release_ports, env, mappings)
        record = SandboxRecord(
            container_id=request.container_id,
            container_name=request.container_name,
            hostname=request.hostname,
            endpoints=endpoints,
            port_mappings=mappings,
            ports=build_port_map(request.exposed, mappings) if endpoints else {},
            port_requests=port_requests,
            exposed=sorted(request.exposed),
            nameservers=list(request.nameservers),
            is_in_scope=request.is_in_scope,
            stack=request.stack,
        )
        # On rollback, `after_leave` runs after the sandbox has been unregistered.
        undo.push_async_callback(env.drivers.after_leave, record, endpoints)
        env.store.register(record)
        undo.callback(env.store.unregister, request.container_id)
        for network in networks:
            await env.drivers.for_network(network).join(network)
        await _set_up(env, networks, record, request.user_namespace, undo)
        forward_ports(env, mappings)
        undo.callback(env.drivers.leave, record)
        await env.drivers.sync_sandbox(record)
        await open_resolver(env, record)
        undo.pop_all()
    for endpoint in record.endpoints:
        publish_event(env, "connect", endpoint, record.container_id)
    return to_sandbox(env, record)


def to_sandbox(env: NetworksEnv, record: SandboxRecord) -> Sandbox:
    """Convert a sandbox record to the `Sandbox` that is stored with the container."""
    return Sandbox(
        netns_path=env.links.namespace_path(record.container_id),
        endpoints={
            endpoint.network_name: endpoint.settings
            for endpoint in record.endpoints
            if not endpoint.is_hidden
        },
        ports=record.ports,
        userns_path=env.links.user_namespace_path(record.container_id),
    )


def reserve_port_mappings(
    env: NetworksEnv,
    container_name: str,
    port_requests: list[PortRequest],
    default_gateways: DefaultGateways,
) -> list[PortMapping]:
    """Reserve a container's host ports; return [] if no network can publish ports.

    Errors:  PublishingFailed.
    """
    target = select_port_mapping_endpoint(default_gateways)
    endpoint_id = target.settings.EndpointID
    if not port_requests or not endpoint_id:
        return []
    default_ip = target.host_ip or env.settings.current.default_host_ip
    try:
        return reserve_ports(env, port_requests, target, default_ip)
    except SkepError as error:
        raise PublishingFailed(container_name, endpoint_id, error.message) from error


async def _create_endpoints(
    env: NetworksEnv,
    request: SandboxRequest,
    networks: list[NetworkRecord],
    port_requests: list[PortRequest],
    undo: AsyncExitStack,
) -> list[EndpointRecord]:
    """Create the requested endpoints, plus a `docker_gwbridge` endpoint if needed."""
    endpoints: list[EndpointRecord] = []
    owner = EndpointOwner(
        request.container_id,
        request.container_name,
        request.hostname,
        port_requests,
        request.exposed,
    )
    pairs = list(zip(networks, request.endpoints.values(), strict=True))
    names = choose_interface_names(
        (network.prefix, requested.DriverOpts or {}) for network, requested in pairs
    )
    for index, (network, requested) in enumerate(pairs):
        endpoint = await create_endpoint(
            env, network, owner, names[index], without_operational_data(requested), names
        )
        undo.callback(release_endpoint, env, endpoint)
        names[index] = endpoint.name
        endpoints.append(endpoint)
    if request.needs_gwbridge or needs_gwbridge(env, networks, endpoints):
        gwbridge = await ensure_gwbridge(env)
        check_no_overlap([*networks, gwbridge])
        (name,) = choose_interface_names([(gwbridge.prefix, {})], names)
        endpoints.append(await create_gwbridge_endpoint(env, gwbridge, owner, name))
        undo.callback(release_endpoint, env, endpoints[-1])
    return endpoints


def without_operational_data(requested: msgspec.Struct) -> Any:
    """Clear the assigned addresses and gateways, keeping the user's endpoint settings."""
    return msgspec.structs.replace(
        requested, Gateway="", IPAddress="", IPPrefixLen=0, IPv6Gateway="",
        GlobalIPv6Address="", GlobalIPv6PrefixLen=0,
    )  # fmt: skip


async def _set_up(
    env: NetworksEnv,
    networks: list[NetworkRecord],
    record: SandboxRecord,
    user_namespace: UserNamespace | None,
    undo: AsyncExitStack,
) -> None:
    """Write the record, set up the kernel and publish ports, concurrently.

    If the daemon crashes midway, `restore` removes the namespace, links and nftables elements.
    """
    container_id = record.container_id
    pairs = list(zip(networks, record.endpoints, strict=True))
    default_gateways = choose_gateways(pairs)
    links = [
        env.drivers.for_network(network).link_spec(network, endpoint, default_gateways)
        for network, endpoint in pairs
    ]
    host_link_names = [endpoint.link for endpoint in record.endpoints if endpoint.link]
    undo.push_async_callback(env.store.delete_record, container_id)
    undo.push_async_callback(env.links.close_namespace, container_id, host_link_names)
    if env.drivers.plugins:
        undo.push_async_callback(env.drivers.plugins.move_links_to_host, record)
    undo.push_async_callback(env.firewall.unpublish, record.port_mappings)
    await run_concurrently(
        env.store.save(record),
        env.links.open_namespace(container_id, links, user_namespace),
        env.firewall.publish(record.port_mappings),
    )
    await delete_host_flows(env, select_udp_ports(record.port_mappings))

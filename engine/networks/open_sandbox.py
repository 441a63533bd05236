"""Open a container's network sandbox."""

from __future__ import annotations

import asyncio
from collections.abc import Coroutine
from contextlib import AsyncExitStack
from dataclasses import replace
from itertools import zip_longest
from typing import Any

import msgspec

from api.errors import SkepError
from engine.core.networks.bindings import PortRequest, parse_port_requests
from engine.core.networks.firewall import Publication
from engine.core.networks.network_options import interface_names
from engine.networks.close_sandbox import close_sandbox
from engine.networks.default_gateway import Gateways, gateways, publishing
from engine.networks.endpoint import EndpointOwner, create_endpoint, release_endpoint
from engine.networks.env import NetworksEnv
from engine.networks.events import publish_event
from engine.networks.gateway_bridge import create_gwbridge_endpoint, ensure_gwbridge, needs_gwbridge
from engine.networks.overlap import check_no_overlap
from engine.networks.publish import (
    PublishingFailed,
    forward_ports,
    port_map,
    release_ports,
    reserve_ports,
)
from engine.networks.record import EndpointRecord, NetworkRecord, SandboxRecord
from engine.networks.resolver import open_resolver
from engine.networks.sandbox import Sandbox, SandboxRequest
from engine.ports.network import UserNamespace
from process.error_groups import single


async def open_sandbox(env: NetworksEnv, request: SandboxRequest) -> Sandbox:
    """Create a container's network namespace with endpoints, published ports and DNS.

    A failure or cancellation leaves nothing.
    Errors:  NoSuchNetwork, InvalidArgument, PublishingFailed, Internal.
    """
    wanted = parse_port_requests(
        request.port_bindings, request.exposed, publish_all=request.publish_all
    )
    names = request.container_name, request.hostname
    async with env.drivers.reserve(request.container_id, names, request.endpoints) as asked:
        return await _open(env, replace(request, endpoints=asked), wanted)


async def _open(env: NetworksEnv, request: SandboxRequest, wanted: list[PortRequest]) -> Sandbox:
    networks = [env.store.get(ref) for ref in request.endpoints]
    if env.store.sandbox(request.container_id) is not None:
        await close_sandbox(env, request.container_id)
    async with env.store.lock(request.container_id), AsyncExitStack() as undo:
        if request.needs_gwbridge or needs_gwbridge(env, networks):
            networks.append(await ensure_gwbridge(env))
        check_no_overlap(networks)
        endpoints = await _endpoints(env, request, networks, undo)
        chosen = gateways(list(zip(networks, endpoints, strict=True)))
        publications = reserve_publications(env, request.container_name, wanted, chosen)
        undo.callback(release_ports, env, publications)
        record = SandboxRecord(
            container_id=request.container_id,
            container_name=request.container_name,
            hostname=request.hostname,
            endpoints=endpoints,
            publications=publications,
            ports=port_map(request.exposed, publications) if endpoints else {},
            port_requests=wanted,
            exposed=sorted(request.exposed),
            nameservers=list(request.nameservers),
        )
        # Runs after the sandbox is released.
        undo.push_async_callback(env.drivers.after_leave, record, endpoints)
        env.store.register(record)
        undo.callback(env.store.unregister, request.container_id)
        for network in networks:
            await env.drivers.of(network).join(network)
        await _make(env, networks, record, request.owner, undo)
        forward_ports(env, publications)
        undo.callback(env.drivers.leave, record)
        await env.drivers.sync_sandbox(record)
        await open_resolver(env, record)
        undo.pop_all()
    for endpoint in record.endpoints:
        publish_event(env, "connect", endpoint, record.container_id)
    return sandbox_of(env, record)


def sandbox_of(env: NetworksEnv, record: SandboxRecord) -> Sandbox:
    """Return the part of a sandbox that the container's record stores."""
    return Sandbox(
        netns_path=env.links.namespace_path(record.container_id),
        endpoints={
            each.network_name: each.settings for each in record.endpoints if not each.is_hidden
        },
        ports=record.ports,
        userns_path=env.links.user_namespace_path(record.container_id),
    )


def reserve_publications(
    env: NetworksEnv, container_name: str, wanted: list[PortRequest], chosen: Gateways
) -> list[Publication]:
    """Reserve host ports for a container; none where no network can publish.

    Errors:  PublishingFailed.
    """
    place = publishing(chosen)
    endpoint_id = place.settings.EndpointID
    if not wanted or not endpoint_id:
        return []
    default_ip = place.host_ip or env.settings.current.default_host_ip
    try:
        return reserve_ports(env, wanted, place, default_ip)
    except SkepError as error:
        raise PublishingFailed(container_name, endpoint_id, error.message) from error


async def _endpoints(
    env: NetworksEnv,
    request: SandboxRequest,
    networks: list[NetworkRecord],
    undo: AsyncExitStack,
) -> list[EndpointRecord]:
    endpoints: list[EndpointRecord] = []
    owner = EndpointOwner(request.container_id, request.container_name, request.hostname)
    # The last network may be the engine's own choice: the way to the outside.
    pairs = list(zip_longest(networks, request.endpoints.values()))
    names = interface_names(
        (network.prefix, (asked.DriverOpts if asked else None) or {}) for network, asked in pairs
    )
    for (network, asked), name in zip(pairs, names, strict=True):
        if asked is not None:
            endpoint = await create_endpoint(env, network, owner, name, without_state(asked))
        else:
            endpoint = await create_gwbridge_endpoint(env, network, owner, name)
        undo.callback(release_endpoint, env, endpoint)
        endpoints.append(endpoint)
    return endpoints


def without_state(asked: msgspec.Struct) -> Any:
    """Return only the endpoint settings that a user requested."""
    return msgspec.structs.replace(
        asked, Gateway="", IPAddress="", IPPrefixLen=0, IPv6Gateway="",
        GlobalIPv6Address="", GlobalIPv6PrefixLen=0,
    )  # fmt: skip


async def _make(
    env: NetworksEnv,
    networks: list[NetworkRecord],
    record: SandboxRecord,
    owner: UserNamespace | None,
    undo: AsyncExitStack,
) -> None:
    """Write the record, set up the kernel and publish ports, all at the same time.

    After a crash in between, `restore` removes the namespace, links and table elements.
    """
    container_id = record.container_id
    pairs = list(zip(networks, record.endpoints, strict=True))
    chosen = gateways(pairs)
    links = [env.drivers.of(network).link(network, each, chosen) for network, each in pairs]
    names = [each.link for each in record.endpoints if each.link]
    undo.push_async_callback(env.store.delete_record, container_id)
    undo.push_async_callback(env.links.close_namespace, container_id, names)
    undo.push_async_callback(env.firewall.unpublish, record.publications)
    await _together(
        env.store.save(record),
        env.links.open_namespace(container_id, links, owner),
        env.firewall.publish(record.publications),
    )


async def _together(*steps: Coroutine[Any, Any, None]) -> None:
    """Run steps concurrently, wait for all, and raise the error that caused the others."""
    try:
        async with asyncio.TaskGroup() as group:
            for step in steps:
                group.create_task(step)
    except BaseExceptionGroup as failures:
        raise single(failures) from failures

"""Reserve and release the addresses of standalone containers on swarm networks.

The managers assign these addresses. A grant is their response to an attachment request. Calling
`attachments.release_unused()` makes the agent release every grant that no sandbox uses.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Iterable, Mapping, Sequence
from contextlib import asynccontextmanager

from msgspec import UNSET
from msgspec.structs import replace

from engine.networks.record import SWARM, EndpointRecord, NetworkRecord
from engine.overlay.env import OverlayEnv
from engine.ports.cluster import AssignedAddresses
from skep.api.addresses import parse_ip
from skep.api.errors import (
    AmbiguousPrefix,
    InvalidArgument,
    NoSuchNetwork,
    Unavailable,
    Unsupported,
)
from skep.api.ids import short_id
from skep.api.types.networks import EndpointIPAMConfig, EndpointSettings

_TEARDOWN_TIMEOUT_S = 5.0


class AddressMissing(Unavailable):
    """The managers have not assigned the container an address on the network."""

    def __init__(self, network: str) -> None:
        super().__init__(
            f"no address on the network {network}: the managers assigned none to this container"
        )


class StaticMacUnsupported(Unsupported):
    """A container on an overlay network cannot have a static MAC address."""

    def __init__(self, network: str) -> None:
        super().__init__(
            f"the MAC address on the overlay network {network} is derived from the IP address, so "
            "that other nodes can find the container: leave out --mac-address"
        )


@asynccontextmanager
async def reserve_addresses(
    env: OverlayEnv,
    container_id: str,
    names: Sequence[str],
    requested: Mapping[str, EndpointSettings],
) -> AsyncIterator[Mapping[str, EndpointSettings]]:
    """Reserve addresses on overlay networks for a container; yield its endpoint settings.

    The settings are unchanged for local networks, and for swarm tasks, whose addresses are
    preallocated. When the context exits, addresses that the sandbox does not use are released.
    Errors:  as `Attachments.attach`.
    """
    state = env.state
    if container_id in state.preallocated_ids or not any(
        _may_be_swarm_scoped(env, ref) for ref in requested
    ):
        yield requested
        return
    grants: set[tuple[str, str]] = set()
    try:
        reserved: dict[str, EndpointSettings] = {}
        for ref, settings in requested.items():
            grant = await _attach(env, container_id, names, ref, settings)
            if grant is None:
                reserved[ref] = settings
                continue
            grants.add((container_id, grant.network_id))
            state.pending_grants |= grants
            reserved[grant.network_id] = (
                replace(settings, IPAMConfig=_to_ipam_config(grant, settings))
                if grant.addresses
                else settings
            )
        yield reserved
    except BaseException:
        state.attachments.release_unused(container_id)
        raise
    else:
        if not grants <= _list_attachments(env, container_id):
            state.attachments.release_unused(container_id)
    finally:
        state.pending_grants -= grants


def release_addresses(
    env: OverlayEnv, container_id: str, endpoints: Iterable[EndpointRecord]
) -> None:
    """Release the overlay addresses of these endpoints. Does nothing for swarm tasks."""
    if container_id in env.state.preallocated_ids:
        return
    networks = [env.store.find(endpoint.network_id) for endpoint in endpoints]
    swarm_ids = {
        network.id for network in networks if network is not None and network.scope == SWARM
    }
    # Pending grants are released by `reserve_addresses` when its context exits.
    if any((container_id, network_id) not in env.state.pending_grants for network_id in swarm_ids):
        env.state.attachments.release_unused(container_id)


async def wait_for_release(
    env: OverlayEnv, container_id: str, teardown: asyncio.Future[None] | None
) -> None:
    """Wait until the managers have released the addresses that a container no longer uses."""
    if container_id in env.state.preallocated_ids:
        return
    networks = (env.store.find(id_) for _, id_ in _list_attachments(env, container_id))
    if teardown and any(network is not None and network.scope == SWARM for network in networks):
        # Clients see the container exit just before its addresses are released, so wait for
        # `teardown` to finish closing the sandbox.
        await asyncio.wait([teardown], timeout=_TEARDOWN_TIMEOUT_S)
    await env.state.attachments.wait_for_release(container_id)


def _list_attachments(env: OverlayEnv, container_id: str) -> set[tuple[str, str]]:
    """Return (container id, network id) for each endpoint of the container's sandbox."""
    sandbox = env.store.sandbox(container_id)
    return {
        (container_id, endpoint.network_id) for endpoint in (sandbox.endpoints if sandbox else ())
    }


async def _attach(
    env: OverlayEnv, container_id: str, names: Sequence[str], ref: str, settings: EndpointSettings
) -> AssignedAddresses | None:
    if not _may_be_swarm_scoped(env, ref):
        return None
    network = _find_network(env, ref)
    all_names = [*names[:1], *(settings.Aliases or []), short_id(container_id), *names[1:]]
    dns_names = [name for name in dict.fromkeys(all_names) if name]
    addresses = _parse_static_addresses(settings)
    # Fall back to the name: the network may have been recreated with an id unknown to this node.
    for id_or_name in dict.fromkeys([network.id if network is not None else ref, ref]):
        grant = await env.state.attachments.attach(container_id, id_or_name, dns_names, addresses)
        if grant is not None:
            return grant
    return None


def _parse_static_addresses(settings: EndpointSettings) -> list[str]:
    """Return the addresses that a user requested, in canonical form. Errors: InvalidArgument."""
    ipam = settings.IPAMConfig or EndpointIPAMConfig()
    addresses = []
    for version, static_ip in ((4, ipam.IPv4Address), (6, ipam.IPv6Address)):
        if not static_ip:
            continue
        try:
            address = parse_ip(static_ip)
        except ValueError as error:
            raise InvalidArgument(f"invalid IPv{version} address: {static_ip}") from error
        if address.version != version:
            raise InvalidArgument(f"invalid IPv{version} address: {static_ip}")
        addresses.append(str(address))
    return addresses


def _may_be_swarm_scoped(env: OverlayEnv, ref: str) -> bool:
    network = _find_network(env, ref)
    return network is None or network.scope == SWARM


def _find_network(env: OverlayEnv, ref: str) -> NetworkRecord | None:
    try:
        return env.store.get(ref)
    except (NoSuchNetwork, AmbiguousPrefix):
        return None


def _to_ipam_config(grant: AssignedAddresses, requested: EndpointSettings) -> EndpointIPAMConfig:
    return replace(
        requested.IPAMConfig or EndpointIPAMConfig(),
        IPv4Address=next((address for address in grant.addresses if ":" not in address), UNSET),
        IPv6Address=next((address for address in grant.addresses if ":" in address), UNSET),
    )

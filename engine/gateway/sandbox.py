"""Manage the network sandbox (namespace) in which the HTTP gateway's proxy runs.

The sandbox is attached to `docker_gwbridge`, through an endpoint marked `is_hidden`, and to the
overlay network of each service that the gateway routes to.
"""

from __future__ import annotations

import structlog
from msgspec import UNSET

from engine.gateway.core.plan import AddressesByNetwork, GatewayEndpoint
from engine.gateway.core.tables import ISOLATION_TABLE, OPEN_PORTS_TABLE
from engine.networks.close_sandbox import close_sandbox
from engine.networks.connect import connect, disconnect
from engine.networks.open_sandbox import open_sandbox
from engine.networks.ports.flows import FlowKind
from engine.networks.reconfigure import compute_default_routes
from engine.networks.record import EndpointRecord
from engine.networks.sandbox import GATEWAY_SANDBOX, HOST_NETNS, SandboxRequest
from engine.overlay.env import OverlayEnv
from skep.api.addresses import get_ip_version
from skep.api.errors import SkepError
from skep.api.types.networks import EndpointIPAMConfig, EndpointSettings

log = structlog.get_logger(__name__)


def has_sandbox(env: OverlayEnv) -> bool:
    """Return whether the sandbox exists."""
    return env.store.sandbox(GATEWAY_SANDBOX) is not None


def sandbox_path(env: OverlayEnv) -> str:
    """Return the path of the sandbox's namespace, whether it exists or not."""
    return env.links.namespace_path(GATEWAY_SANDBOX)


async def ensure_sandbox(env: OverlayEnv) -> None:
    """Create the sandbox with all ports closed, or repair an existing one. Errors: SkepError."""
    scripts = [ISOLATION_TABLE.rebuild({})]
    record = env.store.sandbox(GATEWAY_SANDBOX)
    if record is None:
        request = SandboxRequest(
            container_id=GATEWAY_SANDBOX,
            container_name="gateway-endpoint",
            hostname=GATEWAY_SANDBOX,
            endpoints={},
            needs_gwbridge=True,
        )
        await open_sandbox(env.networks, request)
        record = env.store.sandbox(GATEWAY_SANDBOX)
        assert record is not None
        scripts.append(OPEN_PORTS_TABLE.rebuild({}))
    await env.nft.run(GATEWAY_SANDBOX, sandbox_path(env), "\n".join(scripts))
    # Route replies by source address: an external client's IP may be in an overlay's subnet.
    routes = {
        get_ip_version(route.gateway): route
        for route in compute_default_routes(env.networks, record)
    }
    by_source = {
        address: routes[get_ip_version(address)] for address in get_gwbridge_addresses(env)
    }
    await env.links.route_by_source(GATEWAY_SANDBOX, by_source)


async def remove_sandbox(env: OverlayEnv) -> None:
    """Remove the sandbox, if any, and the host's conntrack entries for it. Errors: Internal."""
    if addresses := get_gwbridge_addresses(env):
        for error in (await env.flows.delete([HOST_NETNS], addresses, FlowKind.STREAMS)).values():
            log.warning("network.flows_remain", place=HOST_NETNS, error=error.message)
    await close_sandbox(env.networks, GATEWAY_SANDBOX)


def get_gwbridge_addresses(env: OverlayEnv) -> tuple[str, ...]:
    """Return the addresses at which the host reaches the gateway."""
    endpoints = (endpoint for endpoint in _list_endpoints(env) if endpoint.is_hidden)
    return tuple(address for endpoint in endpoints for address in endpoint.addresses)


def get_overlay_endpoints(env: OverlayEnv) -> dict[str, GatewayEndpoint]:
    """Return the sandbox's endpoints on overlay networks, by network id."""
    gwbridge_ips = get_gwbridge_addresses(env)
    return {
        endpoint.network_id: GatewayEndpoint(
            network_id=endpoint.network_id,
            node_id=env.state.node_id,
            is_ingress=env.store.get(endpoint.network_id).is_ingress,
            addresses=tuple(endpoint.addresses),
            gwbridge_ips=gwbridge_ips,
            hides_clients=env.settings.current.is_rootless,
        )
        for endpoint in _list_endpoints(env)
        if not endpoint.is_hidden
    }


def find_outdated_networks(env: OverlayEnv, desired: AddressesByNetwork) -> list[str]:
    """Return the networks on which the sandbox's addresses are no longer assigned to it."""
    return [
        endpoint.network_id
        for endpoint in _list_endpoints(env)
        if not endpoint.is_hidden
        and not set(endpoint.addresses) <= set(desired.get(endpoint.network_id, ()))
    ]


async def leave_network(env: OverlayEnv, network_id: str) -> None:
    """Disconnect the sandbox from a network. Errors: Internal."""
    await disconnect(env.networks, GATEWAY_SANDBOX, network_id)


async def join_networks(env: OverlayEnv, desired: AddressesByNetwork) -> list[str]:
    """Connect the sandbox to missing networks; return an error message for each failure."""
    error_messages = []
    for network_id in sorted(desired.keys() - get_overlay_endpoints(env).keys()):
        by_family = {get_ip_version(address): address for address in desired[network_id]}
        addresses = EndpointIPAMConfig(
            IPv4Address=by_family.get(4, UNSET), IPv6Address=by_family.get(6, UNSET)
        )
        try:
            await connect(
                env.networks, GATEWAY_SANDBOX, network_id, EndpointSettings(IPAMConfig=addresses)
            )
        except SkepError as error:
            network = env.store.find(network_id)
            name = network_id if network is None else network.name
            error_messages.append(f"cannot join the network {name}: {error.message}")
    return error_messages


def _list_endpoints(env: OverlayEnv) -> list[EndpointRecord]:
    record = env.store.sandbox(GATEWAY_SANDBOX)
    return [] if record is None else record.endpoints

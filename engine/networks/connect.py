"""Connect a running container to a network, or disconnect it."""

from __future__ import annotations

from contextlib import AsyncExitStack

from engine.networks.core.firewall import PortMapping
from engine.networks.core.network_options import choose_interface_names
from engine.networks.driver import EndpointOwner
from engine.networks.endpoint import create_endpoint, release_endpoint
from engine.networks.env import NetworksEnv
from engine.networks.events import publish_event
from engine.networks.open_sandbox import to_sandbox, without_operational_data
from engine.networks.publish import release_ports
from engine.networks.reconfigure import apply_routes_and_ports, update_endpoints
from engine.networks.record import EndpointRecord, NetworkRecord, SandboxRecord
from engine.networks.resolver import needs_resolver, open_resolver
from engine.networks.sandbox import Sandbox
from engine.networks.subnets import check_no_overlap
from skep.api.errors import AmbiguousPrefix, Conflict, Forbidden, Internal, NoSuchNetwork
from skep.api.types.networks import EndpointSettings


class EndpointExists(Forbidden):
    """The container is already on the network."""

    def __init__(self, container: str, network: str) -> None:
        super().__init__(f"endpoint with name {container} already exists in network {network}")


class AlreadyAttached(Conflict):
    """The container is already on the overlay network."""

    def __init__(self, container: str, network: str) -> None:
        super().__init__(f"/{container} is already attached to network {network}")


class NoSandbox(Conflict):
    """The container has no network namespace of its own."""

    def __init__(self, container_id: str) -> None:
        super().__init__(f"container {container_id} has no network sandbox: it is not running")


async def connect(
    env: NetworksEnv, container_id: str, ref: str, requested: EndpointSettings
) -> Sandbox:
    """Connect a running container to a network, and return its updated sandbox.

    On failure, all changes are rolled back. Once this returns, the container and its peers can
    resolve each other's names.
    Errors:  NoSuchNetwork, NoSandbox, EndpointExists, AlreadyAttached, errors of `create_endpoint`,
             PublishingFailed, Internal.
    """
    sandbox = require_sandbox(env, container_id)
    names = sandbox.container_name, sandbox.hostname
    # Check before reserving an address, since that would replace the existing endpoint's address.
    _check_not_connected(sandbox, env.store.find(ref))
    async with (
        env.drivers.reserve(container_id, names, {ref: requested}) as reserved,
        env.store.lock(container_id),
        AsyncExitStack() as undo,
    ):
        ((ref, requested),) = reserved.items()
        network = env.store.get(ref)
        old_sandbox = require_sandbox(env, container_id)
        _check_not_connected(old_sandbox, network)
        endpoint = await _create_endpoint(env, old_sandbox, network, requested)
        undo.callback(release_endpoint, env, endpoint)
        require_sandbox(env, container_id)  # the sandbox may have closed during a plugin call
        new_sandbox = update_endpoints(env, old_sandbox, [*old_sandbox.endpoints, endpoint])
        new_mappings = [] if old_sandbox.port_mappings else new_sandbox.port_mappings
        undo.callback(release_ports, env, new_mappings)
        # On rollback, `after_leave` runs after the endpoint has been removed from the store.
        undo.push_async_callback(env.drivers.after_leave, new_sandbox, [endpoint])
        # Register before saving, so that the network counts as in use before the first await.
        env.store.register(new_sandbox)
        undo.callback(env.store.register, old_sandbox)
        undo.push_async_callback(env.store.save, old_sandbox)
        await env.store.save(new_sandbox)
        driver = env.drivers.for_network(network)
        await driver.join(network)
        spec = driver.link_spec(network, endpoint, {})
        undo.push_async_callback(env.links.remove_link, container_id, spec)
        await env.links.attach(container_id, spec)
        undo.push_async_callback(apply_routes_and_ports, env, new_sandbox, old_sandbox)
        await apply_routes_and_ports(env, old_sandbox, new_sandbox)
        if env.drivers.plugins:
            undo.push_async_callback(env.drivers.plugins.sync_sandbox, old_sandbox)
        await env.drivers.sync_sandbox(new_sandbox)
        if not needs_resolver(old_sandbox):
            await open_resolver(env, new_sandbox)
        undo.pop_all()
    publish_event(env, "connect", endpoint, container_id)
    return to_sandbox(env, new_sandbox)


async def _create_endpoint(
    env: NetworksEnv, sandbox: SandboxRecord, network: NetworkRecord, requested: EndpointSettings
) -> EndpointRecord:
    check_no_overlap(
        [*(env.store.get(endpoint.network_id) for endpoint in sandbox.endpoints), network]
    )
    owner = EndpointOwner(
        sandbox.container_id,
        sandbox.container_name,
        sandbox.hostname,
        sandbox.port_requests,
        sandbox.exposed,
    )
    used_names = [endpoint.name for endpoint in sandbox.endpoints]
    (name,) = choose_interface_names([(network.prefix, requested.DriverOpts or {})], used_names)
    return await create_endpoint(
        env, network, owner, name, without_operational_data(requested), used_names
    )


async def ensure_network_known(env: NetworksEnv, container_id: str, name: str, ref: str) -> None:
    """Fetch a swarm network from the managers if it is not in this node's store yet.

    No address stays reserved: a stopped container is assigned its addresses when it starts.
    Errors:  as `NetworkDriver.reserve`.
    """
    try:
        env.store.get(ref)
    except (NoSuchNetwork, AmbiguousPrefix):
        async with env.drivers.reserve(container_id, [name], {ref: EndpointSettings()}):
            pass


def _check_not_connected(record: SandboxRecord, network: NetworkRecord | None) -> None:
    if network is not None and any(
        endpoint.network_id == network.id for endpoint in record.endpoints
    ):
        if network.overlay is not None:
            raise AlreadyAttached(record.container_name, network.name)
        raise EndpointExists(record.container_name, network.name)


def require_sandbox(env: NetworksEnv, container_id: str) -> SandboxRecord:
    """Return the sandbox of a container. Errors: NoSandbox."""
    record = env.store.sandbox(container_id)
    if record is None:
        raise NoSandbox(container_id)
    return record


class NotConnected(Internal):
    """The container is not on the network."""

    def __init__(self, container_id: str, network: str) -> None:
        super().__init__(f"container {container_id} is not connected to network {network}")


async def disconnect(env: NetworksEnv, container_id: str, ref: str) -> Sandbox:
    """Disconnect a running container from a network, and return its updated sandbox.

    All teardown steps run even if some fail, and failed steps are retried when the sandbox closes.
    The stored record is updated last, so after a crash it still lists everything to remove.
    Errors:  NoSuchNetwork, NoSandbox, NotConnected, Internal.
    """
    async with env.store.lock(container_id):
        network = env.store.get(ref)
        old_sandbox = require_sandbox(env, container_id)
        matching = [
            endpoint for endpoint in old_sandbox.endpoints if endpoint.network_id == network.id
        ]
        if not matching:
            raise NotConnected(container_id, network.name)
        endpoint = matching[0]
        remaining = [
            endpoint for endpoint in old_sandbox.endpoints if endpoint.network_id != network.id
        ]
        new_sandbox = update_endpoints(env, old_sandbox, remaining)
        env.store.register(new_sandbox)
        if not needs_resolver(new_sandbox):
            env.name_servers.close(container_id)
        async with AsyncExitStack() as cleanup:
            # These steps run in reverse order, each even if others fail.
            cleanup.push_async_callback(env.drivers.after_leave, old_sandbox, [endpoint])
            cleanup.callback(release_endpoint, env, endpoint)
            cleanup.callback(
                release_ports, env, _find_removed_port_mappings(old_sandbox, new_sandbox)
            )
            # Save the record before the address is released to other containers.
            cleanup.push_async_callback(env.store.save, new_sandbox)
            cleanup.push_async_callback(apply_routes_and_ports, env, old_sandbox, new_sandbox)
            cleanup.push_async_callback(env.drivers.sync_sandbox, new_sandbox)
            spec = env.drivers.for_network(network).link_spec(network, endpoint, {})
            cleanup.push_async_callback(env.links.remove_link, container_id, spec)
    publish_event(env, "disconnect", endpoint, container_id)
    return to_sandbox(env, new_sandbox)


def _find_removed_port_mappings(
    old_sandbox: SandboxRecord, new_sandbox: SandboxRecord
) -> list[PortMapping]:
    remaining_ports = {
        (mapping.protocol, mapping.host_ip, mapping.host_port)
        for mapping in new_sandbox.port_mappings
    }
    return [
        mapping
        for mapping in old_sandbox.port_mappings
        if (mapping.protocol, mapping.host_ip, mapping.host_port) not in remaining_ports
    ]

"""Disconnect a running container from a network."""

from __future__ import annotations

from contextlib import AsyncExitStack

from engine.core.networks.firewall import PortMapping
from engine.networks.connect import require_sandbox
from engine.networks.endpoint import release_endpoint
from engine.networks.env import NetworksEnv
from engine.networks.events import publish_event
from engine.networks.open_sandbox import to_sandbox
from engine.networks.publish import release_ports
from engine.networks.reconfigure import apply_routes_and_ports, update_endpoints
from engine.networks.record import SandboxRecord
from engine.networks.resolver import needs_resolver
from engine.networks.sandbox import Sandbox
from skep.api.errors import Internal


class NotConnected(Internal):
    """The container is not on the network."""

    def __init__(self, container_id: str, network: str) -> None:
        super().__init__(f"container {container_id} is not connected to network {network}")


async def disconnect(env: NetworksEnv, container_id: str, ref: str) -> Sandbox:
    """Disconnect a running container from a network; return its new sandbox.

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

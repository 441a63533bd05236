"""Disconnect a container from a network, for `docker network disconnect`."""

from __future__ import annotations

from collections.abc import Mapping

from msgspec.structs import replace

from engine.containers.connect import check_networks_can_change
from engine.containers.env import ContainersEnv
from engine.containers.network_changes import save_network_change, sync_record_with_sandbox
from engine.networks.disconnect import disconnect as unplug
from engine.networks.host_and_none import HostNetworkChangeRefused
from skep.api.errors import Internal, NoSuchNetwork
from skep.api.types.networks import EndpointSettings, NetworkDisconnectRequest
from skep.process.tasks import run_to_completion


class NotConnectedToNetwork(Internal):
    """The container is stopped, and not configured for the network."""

    def __init__(self, container_id: str, network: str) -> None:
        super().__init__(f"container {container_id} is not connected to the network {network}")


async def disconnect(env: ContainersEnv, ref: str, request: NetworkDisconnectRequest) -> None:
    """Disconnect a container: immediately if it is running, otherwise at its next start.

    With `Force`, a network that no longer exists is removed from the container's configuration.
    Errors:  NoSuchNetwork, NoSuchContainer, HostNetworkChangeRefused, SharedNetworkNamespace,
             MarkedForRemoval, NotConnectedToNetwork, and the errors of
             `engine.networks.disconnect`.
    """
    container = env.store.resolve(request.Container)
    try:
        network = env.networks.store.get(ref)
        name, network_id = env.networks.store.reference(network), network.id
    except NoSuchNetwork:
        if not request.Force or ref not in container.requested_endpoints:
            raise
        name = network_id = ref
    async with env.live.get_or_create(container.id).lock:
        record = env.store.get(container.id)
        if record.host_config.NetworkMode == name == "host":
            raise HostNetworkChangeRefused
        check_networks_can_change(record)
        updated = replace(
            record,
            requested_endpoints=_without(record.requested_endpoints, name),
            endpoints=_without(record.endpoints, name),
        )
        if not record.state.has_process or name not in record.endpoints:
            if name not in record.requested_endpoints:
                raise NotConnectedToNetwork(record.id, name)
            await env.store.put(updated)
            return
        await save_network_change(env, record, updated)
        try:
            await unplug(env.networks, record.id, network_id)
        finally:
            await run_to_completion(sync_record_with_sandbox(env, updated, record))
    await env.networks.drivers.wait_for_release(container.id, None)


def _without(endpoints: Mapping[str, EndpointSettings], name: str) -> dict[str, EndpointSettings]:
    return {key: value for key, value in endpoints.items() if key != name}

"""Connect a container to a network, for `docker network connect`."""

from __future__ import annotations

import structlog
from msgspec.structs import replace

from engine.containers.endpoints import list_endpoint_warnings
from engine.containers.env import ContainersEnv
from engine.containers.network_changes import roll_back_connect, save_network_change
from engine.containers.record import ContainerRecord
from engine.core.containers.container_state import Status
from engine.core.containers.create_checks import joined_container
from engine.networks.connect import connect as plug
from engine.networks.connect import ensure_network_known
from engine.networks.endpoint import check_endpoint_settings, check_link_local_addresses
from engine.networks.host_and_none import NoneNetworkConflict
from skep.api.errors import Conflict, InvalidArgument
from skep.api.types.networks import EndpointSettings, NetworkConnectRequest
from skep.process.tasks import run_to_completion

log = structlog.get_logger(__name__)


class SharedNetworkNamespace(InvalidArgument):
    """The container uses the network namespace of the host or of another container."""

    def __init__(self) -> None:
        super().__init__(
            "container sharing network namespace with another container or host cannot be "
            "connected to any other network"
        )


class MarkedForRemoval(Conflict):
    """The container is being removed."""

    def __init__(self, container_id: str) -> None:
        super().__init__(
            f"Container {container_id} is marked for removal and cannot be connected or "
            "disconnected to the network"
        )


async def connect(env: ContainersEnv, ref: str, request: NetworkConnectRequest) -> None:
    """Connect a container: immediately if it is running, otherwise at its next start.

    Errors:  NoSuchNetwork, NoSuchContainer, SharedNetworkNamespace, HostNetworkChangeRefused,
             NoneNetworkConflict, MarkedForRemoval, and the errors of `engine.networks.connect`.
    """
    container = env.store.resolve(request.Container)
    await ensure_network_known(env.networks, container.id, container.name, ref)
    network = env.networks.store.get(ref)
    settings = request.EndpointConfig or EndpointSettings()
    async with env.live.get_or_create(container.id).lock:
        record = env.store.get(container.id)
        check_networks_can_change(record)
        check_endpoint_settings(env.networks, network, settings)
        check_link_local_addresses(settings)
        if set(record.requested_endpoints) == {"none"}:
            raise NoneNetworkConflict
        name = env.networks.store.reference(network)
        for warning in list_endpoint_warnings(env, {name: settings}):  # the response has no body
            log.warning("network.option_ignored", container_id=record.id, reason=warning)
        requested = {**record.requested_endpoints, name: settings}
        updated = replace(record, requested_endpoints=requested)
        if not record.state.has_process:
            endpoints = {**record.endpoints, name: replace(settings, NetworkID=network.id)}
            await env.store.put(replace(updated, endpoints=endpoints))
            return
        sandbox = await plug(env.networks, record.id, network.id, settings)
        updated = replace(updated, endpoints=sandbox.endpoints, ports=sandbox.ports)
        try:
            await save_network_change(env, record, updated)
        except BaseException:
            await run_to_completion(roll_back_connect(env, record, updated, network.id))
            raise


def check_networks_can_change(record: ContainerRecord) -> None:
    """Reject containers whose networks cannot change.

    Errors:  SharedNetworkNamespace, MarkedForRemoval.
    """
    if record.state.status in {Status.REMOVING, Status.DEAD}:
        raise MarkedForRemoval(record.id)
    mode = record.host_config.NetworkMode
    if mode == "host" or joined_container(mode) is not None:
        raise SharedNetworkNamespace

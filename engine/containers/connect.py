"""Connect a container to a network or disconnect it, for `docker network (dis)connect`."""

from __future__ import annotations

from collections.abc import Mapping

import structlog
from msgspec.structs import replace

from engine.containers.core.container_state import Status
from engine.containers.core.create_checks import joined_container
from engine.containers.endpoints import list_endpoint_warnings
from engine.containers.env import ContainersEnv
from engine.containers.network_changes import (
    roll_back_connect,
    save_network_change,
    sync_record_with_sandbox,
)
from engine.containers.record import ContainerRecord
from engine.networks.connect import connect as plug
from engine.networks.connect import disconnect as unplug
from engine.networks.connect import ensure_network_known
from engine.networks.endpoint import check_endpoint_settings, check_link_local_addresses
from engine.networks.host_and_none import HostNetworkChangeRefused, NoneNetworkConflict
from skep.api.errors import Conflict, Internal, InvalidArgument, NoSuchNetwork
from skep.api.types.networks import (
    EndpointSettings,
    NetworkConnectRequest,
    NetworkDisconnectRequest,
)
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
    async with env.tracker.get_or_create(container.id).lock:
        record = env.store.get(container.id)
        check_networks_can_change(record)
        check_endpoint_settings(env.networks, network, settings)
        check_link_local_addresses(settings, env.settings.compatibility_level)
        if set(record.requested_endpoints) == {"none"}:
            raise NoneNetworkConflict
        name = env.networks.store.reference(network)
        # Log the warnings, because the response has no body to carry them.
        for warning in list_endpoint_warnings(env, {name: settings}):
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


class NotConnectedToNetwork(Internal):
    """The container is stopped, and not configured for the network."""

    def __init__(self, container_id: str, network: str) -> None:
        super().__init__(f"container {container_id} is not connected to the network {network}")


async def disconnect(env: ContainersEnv, ref: str, request: NetworkDisconnectRequest) -> None:
    """Disconnect a container: immediately if it is running, otherwise at its next start.

    With `Force`, a network that no longer exists is removed from the container's configuration.
    Errors:  NoSuchNetwork, NoSuchContainer, HostNetworkChangeRefused, SharedNetworkNamespace,
             MarkedForRemoval, NotConnectedToNetwork, and the errors of
             `engine.networks.connect.disconnect`.
    """
    container = env.store.resolve(request.Container)
    try:
        network = env.networks.store.get(ref)
        name, network_id = env.networks.store.reference(network), network.id
    except NoSuchNetwork:
        if not request.Force or ref not in container.requested_endpoints:
            raise
        name = network_id = ref
    async with env.tracker.get_or_create(container.id).lock:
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

"""Remove a user-defined network."""

from __future__ import annotations

from contextlib import AsyncExitStack

from engine.networks.config_only import check_config_unused
from engine.networks.env import NetworksEnv
from engine.networks.predefined import PREDEFINED_NAMES
from engine.networks.record import NetworkRecord
from skep.api.errors import Forbidden


class PredefinedNetworkNotRemovable(Forbidden):
    """The predefined networks bridge, host and none cannot be removed."""

    def __init__(self, name: str) -> None:
        super().__init__(f"{name} is a pre-defined network and cannot be removed")


class NetworkInUse(Forbidden):
    """Containers are still connected to the network."""

    def __init__(self, name: str, network_id: str) -> None:
        super().__init__(
            f"error while removing network: network {name} id {network_id} has active endpoints"
        )


async def remove(env: NetworksEnv, ref: str) -> None:
    """Remove a network that no running container uses.

    Errors:  NoSuchNetwork, AmbiguousPrefix, PredefinedNetworkNotRemovable, ConfigNetworkInUse,
             NetworkInUse, Internal.
    """
    async with AsyncExitStack() as after_unlock, env.store.change_lock:
        record = env.store.get(ref)
        if record.name in PREDEFINED_NAMES:
            raise PredefinedNetworkNotRemovable(record.name)
        check_config_unused(env, record)
        if env.store.sandboxes_on(record.id):
            raise NetworkInUse(record.name, record.id)
        if record.uses_plugins and env.drivers.plugins:
            after_unlock.push_async_callback(env.drivers.plugins.release_network, record.id)
        await _delete(env, record)
    if record.is_instance:  # the swarm's network still exists
        return
    attributes = {"name": record.name, "type": record.driver}
    env.events.publish("network", "destroy", record.id, attributes, owner=record.stack)


async def _delete(env: NetworksEnv, record: NetworkRecord) -> None:
    async with AsyncExitStack() as steps:
        steps.push_async_callback(env.drivers.for_network(record).remove, record)
        # Delete the record first, so that no container can connect during the teardown.
        await env.store.drop(record)

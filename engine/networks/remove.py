"""Remove a user-defined network, or prune all unused networks."""

from __future__ import annotations

from collections.abc import Collection
from contextlib import AsyncExitStack

from engine.core.timestamps import parse_until
from engine.networks.config_only import check_config_unused
from engine.networks.env import NetworksEnv
from engine.networks.predefined import PREDEFINED_NAMES
from engine.networks.record import LOCAL, NetworkRecord
from skep.api.errors import Forbidden
from skep.api.filters import Filters, passes_label_filters
from skep.api.types.networks import NetworkPruneResponse

_PRUNE_FILTERS = frozenset({"label", "label!", "until"})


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
    # The stack is entered first, so its callbacks run after the lock is released.
    async with AsyncExitStack() as deferred_cleanup, env.store.change_lock:
        record = env.store.get(ref)
        if record.name in PREDEFINED_NAMES:
            raise PredefinedNetworkNotRemovable(record.name)
        check_config_unused(env, record)
        if env.store.list_attached_sandboxes(record.id):
            raise NetworkInUse(record.name, record.id)
        if record.uses_plugins and env.drivers.plugins:
            deferred_cleanup.push_async_callback(env.drivers.plugins.release_network, record.id)
        driver = env.drivers.for_network(record)
        try:
            # Delete the record first, so that no container can connect during the teardown.
            await env.store.drop(record)
        finally:
            await driver.remove(record)
    if record.is_instance:  # only this node's instance of a swarm network was removed
        return
    attributes = {"name": record.name, "type": record.driver}
    env.events.publish("network", "destroy", record.id, attributes, owner=record.stack)


async def prune(
    env: NetworksEnv, filters: Filters, in_use: Collection[str] = ()
) -> NetworkPruneResponse:
    """Remove the unused networks that match the filters, and return their names.

    `in_use` holds the names or ids of networks that stopped containers are connected to.
    Errors:  InvalidFilter, InvalidArgument (until), Internal.
    """
    filters.check(_PRUNE_FILTERS)
    now_ns = env.events.now_ns()
    until_ns = min((parse_until(value, now_ns) for value in filters.get("until", ())), default=None)
    removed = []
    for record in env.store.all():
        if (
            record.name in in_use
            or record.id in in_use
            or not _is_prunable(record, filters, until_ns)
        ):
            continue
        try:
            await remove(env, record.id)
        except NetworkInUse:
            continue
        removed.append(record.name)
    env.events.publish("network", "prune", "", {"reclaimed": "0"})
    return NetworkPruneResponse(removed or None)


def _is_prunable(record: NetworkRecord, filters: Filters, until_ns: int | None) -> bool:
    return (
        record.name not in PREDEFINED_NAMES
        and record.scope == LOCAL
        and record.configuration is None
        and (until_ns is None or record.created_ns < until_ns)
        and passes_label_filters(record.labels, filters)
    )

"""Rename a container, for `docker rename`."""

from __future__ import annotations

import structlog
from msgspec.structs import replace

from engine.containers.env import ContainersEnv
from engine.containers.events import publish_event
from engine.containers.record import ContainerRecord
from engine.core.containers.links import with_renamed_target
from engine.core.containers.names import check_name
from engine.networks.resolver import rename as rename_on_networks
from skep.api.errors import InvalidArgument, SkepError

log = structlog.get_logger(__name__)


async def rename(env: ContainersEnv, ref: str, name: str) -> None:
    """Rename a container, or keep the old name on failure.

    Errors:  NoSuchContainer, InvalidArgument, NameInUse.
    """
    record = env.store.resolve(ref)
    if not name:
        raise InvalidArgument("Neither old nor new names may be empty")
    name = check_name(name)
    async with env.live.get_or_create(record.id).lock:
        record = env.store.get(record.id)
        old_name = record.name
        if old_name == name:
            raise InvalidArgument("Renaming a container with the same name as its current name")
        env.store.reserve_name(name, record.id)
        try:
            await env.store.put(replace(record, name=name))
            await rename_on_networks(env.networks, record.id, name)
        except BaseException:
            env.store.set(record)
            env.store.release_name(name, record.id)
            raise
        env.store.release_name(old_name, record.id)
        if env.live.json_logs is not None:
            env.live.json_logs.update(env.store.get(record.id))
        await _rename_in_cluster(env, env.store.get(record.id))
    await _update_links(env, old_name, name)
    publish_event(env, env.store.get(record.id), "rename", oldName=f"/{old_name}")


async def _rename_in_cluster(env: ContainersEnv, record: ContainerRecord) -> None:
    """Send a running container's names to the managers, if it is on a swarm network."""
    if not record.state.has_process:
        return
    overlay_endpoints = {
        ref: settings
        for ref, settings in record.requested_endpoints.items()
        if (network := env.networks.store.find(ref)) is not None and network.overlay is not None
    }
    names = record.name, record.config.Hostname
    try:
        # Reserving again updates the names and keeps the addresses.
        async with env.networks.drivers.reserve(record.id, names, overlay_endpoints):
            pass
    except SkepError as error:
        log.warning(
            "container.old_name_on_other_nodes", container_id=record.id, reason=error.message
        )


async def _update_links(env: ContainersEnv, old_name: str, new_name: str) -> None:
    """Update the links of other containers to the new name."""
    for other in env.store.whole.all():
        links = with_renamed_target(other.host_config, old_name, new_name)
        if links == (other.host_config.Links or []):
            continue
        async with env.live.get_or_create(other.id).lock:
            if (current := env.store.find(other.id)) is not None:
                host_config = replace(current.host_config, Links=links)
                await env.store.put(replace(current, host_config=host_config))

"""Change a container's limits, restart policy or name, for `docker update` and `docker rename`."""

from __future__ import annotations

import structlog
from msgspec.structs import replace

from engine.containers.cgroups import check_rootless_limits
from engine.containers.core import restart
from engine.containers.core.container_state import Status
from engine.containers.core.names import check_name
from engine.containers.core.update import apply_update, list_ignored_changes
from engine.containers.env import ContainersEnv
from engine.containers.events import publish_event
from engine.containers.oci_spec import lookup_block_devices
from engine.containers.record import ContainerRecord
from engine.containers.teardown import get_runtime
from engine.core.links import with_renamed_target
from engine.networks.resolver import rename as rename_on_networks
from engine.runtime.core.block_limits import reset_removed_limits
from engine.runtime.core.oci_limits import build_resources, check_limits
from engine.runtime.core.runtime_errors import RuntimeFailed
from skep.api.errors import Conflict, Internal, InvalidArgument, SkepError
from skep.api.types.containers import ContainerUpdateRequest, HostConfig

log = structlog.get_logger(__name__)


class CannotUpdate(Conflict):
    """The container is being removed, and cannot be updated."""

    def __init__(self, container_id: str) -> None:
        super().__init__(
            f"Cannot update container {container_id}: "
            'container is marked for removal and cannot be "update"'
        )


async def update(env: ContainersEnv, ref: str, request: ContainerUpdateRequest) -> list[str]:
    """Apply the changes atomically, first to the kernel and then to the record; return warnings.

    Errors:  NoSuchContainer, InvalidArgument, CannotUpdate, Internal (the runtime refused).
    """
    record = env.store.resolve(ref)
    restart.check(request.RestartPolicy, auto_remove=False)
    async with env.tracker.get_or_create(record.id).lock:
        record = env.store.get(record.id)
        if record.state.status in {Status.REMOVING, Status.DEAD}:
            raise CannotUpdate(record.id)
        host_config = _updated_host_config(record, request)
        check_rootless_limits(env, host_config)
        host_config, warnings = check_limits(host_config, env.kernel.features())
        if record.state.has_process:
            await _apply_limits(env, record, host_config)
        record = replace(record, host_config=host_config)
        await env.store.put(record)
    publish_event(env, record, "update")
    return [*warnings, *list_ignored_changes(host_config, request)]


def _updated_host_config(record: ContainerRecord, request: ContainerUpdateRequest) -> HostConfig:
    try:
        return apply_update(record.host_config, request)
    except (Conflict, InvalidArgument) as error:
        message = f"Cannot update container {record.id}: {error.message}"
        raise type(error)(message) from error


async def _apply_limits(
    env: ContainersEnv, record: ContainerRecord, host_config: HostConfig
) -> None:
    """Apply the limits to a running container. Errors: Internal, InvalidArgument."""
    old_resources = await _build_oci_resources(env, record.host_config)
    new_resources = await _build_oci_resources(env, host_config)
    # The runtime keeps limits that are omitted, so a removed limit must be reset explicitly.
    if "pids" in old_resources and "pids" not in new_resources:
        new_resources["pids"] = {"limit": -1}
    if new_resources == old_resources:
        return
    new_resources = reset_removed_limits(old_resources, new_resources)
    try:
        await env.runtime.update(get_runtime(env, record.runtime), record.id, new_resources)
    except RuntimeFailed as error:
        raise Internal(f"Cannot update container {record.id}: {error.message}") from error


async def _build_oci_resources(env: ContainersEnv, host_config: HostConfig) -> dict[str, object]:
    return build_resources(
        host_config, env.kernel.features(), await lookup_block_devices(env, host_config)
    )


async def rename(env: ContainersEnv, ref: str, name: str) -> None:
    """Rename a container, or keep the old name on failure.

    Errors:  NoSuchContainer, InvalidArgument, NameInUse.
    """
    record = env.store.resolve(ref)
    if not name:
        raise InvalidArgument("Neither old nor new names may be empty")
    name = check_name(name)
    async with env.tracker.get_or_create(record.id).lock:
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
        if env.tracker.json_logs is not None:
            env.tracker.json_logs.update(env.store.get(record.id))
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
    for other in env.store.unfiltered.all():
        links = with_renamed_target(other.host_config, old_name, new_name)
        if links == (other.host_config.Links or []):
            continue
        async with env.tracker.get_or_create(other.id).lock:
            if (current := env.store.find(other.id)) is not None:
                host_config = replace(current.host_config, Links=links)
                await env.store.put(replace(current, host_config=host_config))

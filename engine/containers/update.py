"""Change a container's resource limits and restart policy, for `docker update`."""

from __future__ import annotations

from msgspec.structs import replace

from engine.containers.cgroups import check_rootless_limits
from engine.containers.env import ContainersEnv
from engine.containers.events import publish_event
from engine.containers.oci_spec import lookup_block_devices
from engine.containers.record import ContainerRecord
from engine.containers.teardown import get_runtime
from engine.core.containers import restart
from engine.core.containers.container_state import Status
from engine.core.containers.update import apply_update, list_ignored_changes
from engine.core.runtime.block_limits import with_removed_limits
from engine.core.runtime.oci_limits import build_resources, check_limits
from engine.core.runtime.runtime_errors import RuntimeFailed
from skep.api.errors import Conflict, Internal, InvalidArgument
from skep.api.types.containers import HostConfig
from skep.api.types.update import ContainerUpdateRequest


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
    async with env.live.get_or_create(record.id).lock:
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
    new_resources = with_removed_limits(old_resources, new_resources)
    try:
        await env.runtime.update(get_runtime(env, record.runtime), record.id, new_resources)
    except RuntimeFailed as error:
        raise Internal(f"Cannot update container {record.id}: {error.message}") from error


async def _build_oci_resources(env: ContainersEnv, host_config: HostConfig) -> dict[str, object]:
    return build_resources(
        host_config, env.kernel.features(), await lookup_block_devices(env, host_config)
    )

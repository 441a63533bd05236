"""Keep a running container's record and files consistent with its sandbox's networks.

The daemon may be killed between any two steps, and the container's record decides then: the next
start removes other endpoints from the sandbox (`remove_unrecorded`). So a connection is recorded
after it exists, and a disconnection before it begins.
"""

from __future__ import annotations

import structlog
from msgspec.structs import replace

from api.errors import SkepError
from engine.containers.env import ContainersEnv
from engine.containers.etc_files import update_etc_files
from engine.containers.record import ContainerRecord
from engine.networks.disconnect import disconnect as unplug
from engine.networks.open_sandbox import sandbox_of

log = structlog.get_logger(__name__)


async def record_networks(
    env: ContainersEnv, before: ContainerRecord, after: ContainerRecord
) -> None:
    """Record a running container's changed networks, and write their addresses to its files.

    The files always contain the recorded addresses: lines are added before the record changes, and
    removed after it.
    """
    if before.endpoints.keys() < after.endpoints.keys():
        await update_etc_files(env, before, after)
        await env.store.put(after)
    else:
        await env.store.put(after)
        await update_etc_files(env, before, after)


async def record_sandbox(
    env: ContainersEnv, wished: ContainerRecord, before: ContainerRecord
) -> None:
    """Update a container's record to its sandbox's present networks.

    `wished` is the record if the change succeeded, `before` if it had no effect.
    """
    sandbox = env.networks.store.sandbox(wished.id)
    if sandbox is None:
        return
    now = sandbox_of(env.networks, sandbox)
    if now.endpoints.keys() == wished.endpoints.keys():
        await env.store.put(replace(wished, endpoints=now.endpoints, ports=now.ports))
    else:
        await record_networks(env, wished, before)


async def undo_connection(
    env: ContainersEnv, before: ContainerRecord, after: ContainerRecord, network_id: str
) -> None:
    """Disconnect a container again after its record could not be changed, and restore its files."""
    env.store.set(before)
    try:
        await unplug(env.networks, before.id, network_id)
        await record_networks(env, after, before)
    except SkepError as error:
        log.warning("network.connection_not_undone", container_id=before.id, reason=error.message)


async def remove_unrecorded(env: ContainersEnv, container_id: str) -> None:
    """Remove endpoints from a sandbox that its container's record does not have, after a crash.

    Call it after the networks are restored.
    """
    sandbox = env.networks.store.sandbox(container_id)
    if sandbox is None:
        return
    record = env.store.get(container_id)
    known = {each.NetworkID for each in record.endpoints.values()}
    for endpoint in sandbox.endpoints:
        if endpoint.network_id in known or endpoint.is_hidden:
            continue
        log.info("network.change_undone", container_id=container_id, network=endpoint.network_name)
        more = replace(
            record, endpoints={**record.endpoints, endpoint.network_name: endpoint.settings}
        )
        try:
            await unplug(env.networks, container_id, endpoint.network_id)
            await update_etc_files(env, more, record)
        except SkepError as error:
            log.warning(
                "network.change_not_undone", container_id=container_id, reason=error.message
            )
    sandbox = env.networks.store.sandbox(container_id)
    if sandbox is not None and sandbox.ports != record.ports:
        await env.store.put(replace(record, ports=sandbox.ports))

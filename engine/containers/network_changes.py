"""Keep a running container's record and /etc files consistent with its network sandbox.

The daemon may be killed between any two steps. The container's record is authoritative: at startup,
`remove_unrecorded_endpoints` removes the sandbox endpoints that the record does not list. A connect
operation is therefore recorded after it completes, and a disconnect operation before it starts.
"""

from __future__ import annotations

import structlog
from msgspec.structs import replace

from engine.containers.env import ContainersEnv
from engine.containers.etc_files import update_etc_files
from engine.containers.record import ContainerRecord
from engine.networks.connect import disconnect as unplug
from engine.networks.open_sandbox import to_sandbox
from skep.api.errors import SkepError

log = structlog.get_logger(__name__)


async def save_network_change(
    env: ContainersEnv, before: ContainerRecord, after: ContainerRecord
) -> None:
    """Record a running container's changed networks, and update its /etc files to match.

    The files must always contain the recorded addresses, so lines are added before the record is
    written and removed afterwards.
    """
    if before.endpoints.keys() < after.endpoints.keys():
        await update_etc_files(env, before, after)
        await env.store.put(after)
    else:
        await env.store.put(after)
        await update_etc_files(env, before, after)


async def sync_record_with_sandbox(
    env: ContainersEnv, intended: ContainerRecord, before: ContainerRecord
) -> None:
    """Update a container's record to match the networks that its sandbox actually has.

    Store `intended` if the network change took effect; otherwise, revert to `before`.
    """
    sandbox = env.networks.store.sandbox(intended.id)
    if sandbox is None:
        return
    actual = to_sandbox(env.networks, sandbox)
    if actual.endpoints.keys() == intended.endpoints.keys():
        await env.store.put(replace(intended, endpoints=actual.endpoints, ports=actual.ports))
    else:
        await save_network_change(env, intended, before)


async def roll_back_connect(
    env: ContainersEnv, before: ContainerRecord, after: ContainerRecord, network_id: str
) -> None:
    """Roll back a connect whose record could not be written, and restore the /etc files."""
    env.store.set(before)
    try:
        await unplug(env.networks, before.id, network_id)
        await save_network_change(env, after, before)
    except SkepError as error:
        log.warning("network.connection_not_undone", container_id=before.id, reason=error.message)


async def remove_unrecorded_endpoints(env: ContainersEnv, container_id: str) -> None:
    """After a crash, remove the sandbox endpoints that are missing from the container's record.

    Call it after the networks are restored.
    """
    sandbox = env.networks.store.sandbox(container_id)
    if sandbox is None:
        return
    record = env.store.get(container_id)
    recorded = {settings.NetworkID for settings in record.endpoints.values()}
    for endpoint in sandbox.endpoints:
        if endpoint.network_id in recorded or endpoint.is_hidden:
            continue
        log.info("network.change_undone", container_id=container_id, network=endpoint.network_name)
        with_endpoint = replace(
            record, endpoints={**record.endpoints, endpoint.network_name: endpoint.settings}
        )
        try:
            await unplug(env.networks, container_id, endpoint.network_id)
            await update_etc_files(env, with_endpoint, record)
        except SkepError as error:
            log.warning(
                "network.change_not_undone", container_id=container_id, reason=error.message
            )
    sandbox = env.networks.store.sandbox(container_id)
    if sandbox is not None and sandbox.ports != record.ports:
        await env.store.put(replace(record, ports=sandbox.ports))

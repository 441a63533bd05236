"""`skep cluster restore`: create a swarm from a backup, or resume the state that a leave has kept.

The node must be in no swarm, or be an only manager that cannot use its state.
"""

from __future__ import annotations

import asyncio
from pathlib import Path

from msgspec import Struct

from agent.backup_check import check_backup
from agent.host.core.addresses import choose_addresses
from agent.swarm.env import SwarmEnv
from agent.swarm.init import init
from agent.swarm.leave import leave
from agent.swarm.resume import resume
from skep.api.errors import InvalidArgument, Unavailable
from skep.api.swarm_errors import AlreadyInSwarm
from skep.api.types.swarm import SwarmInitRequest


class RestoreRequest(Struct, frozen=True, kw_only=True):
    """The body of POST /cluster/restore: a local backup file, its key, and the node's addresses.

    A `Path` that ends with a slash is a folder in `swarm-backups`, and needs nothing else.
    """

    Path: str = ""
    Key: str = ""
    AdvertiseAddr: str = ""
    ListenAddr: str = ""
    DataPathAddr: str = ""


async def restore(env: SwarmEnv, request: RestoreRequest) -> str:
    """Restore a swarm, wait until its manager is ready, and return the node's id.

    Errors:  AlreadyInSwarm; InvalidArgument or ManagerFailed for an invalid backup, which changes
             nothing.
    """
    if not request.Path.startswith("/"):
        raise InvalidArgument("the backup's path must be absolute")
    if request.Path.endswith("/"):
        if request != RestoreRequest(Path=request.Path):
            raise InvalidArgument("a folder has its own keys and addresses, so it takes no flags")
        return await _resume_backup(env, Path(request.Path))
    addresses = SwarmInitRequest(
        AdvertiseAddr=request.AdvertiseAddr,
        ListenAddr=request.ListenAddr,
        DataPathAddr=request.DataPathAddr,
    )
    await check_restore(env, addresses)
    if env.membership.node is not None:  # its tasks still run, and a wrong key must not end them
        await check_backup(request.Path, request.Key, object)
    return await restore_file(env, addresses, request.Path, request.Key)


async def check_restore(env: SwarmEnv, addresses: SwarmInitRequest) -> None:
    """Fail before long preparations, if a restore would. Errors: AlreadyInSwarm, BadAddress."""
    _check_membership(env)
    flags = addresses.ListenAddr, addresses.AdvertiseAddr, addresses.DataPathAddr
    choose_addresses(await env.host_interfaces(), *flags)


async def restore_file(
    env: SwarmEnv,
    addresses: SwarmInitRequest,
    path: str,
    key: str,
    *,
    is_from_repository: bool = False,
) -> str:
    """Create a swarm from a backup file; return the node's id. Errors: those of `init`."""
    await _leave_unusable_swarm(env)
    return await init(
        env, addresses, backup=path, backup_key=key, is_from_repository=is_from_repository
    )


async def _resume_backup(env: SwarmEnv, backup: Path) -> str:
    """Become the node that left, with its id and so with its homes."""
    await env.file.check_backup(backup)
    await _leave_unusable_swarm(env)
    async with env.membership.change("a restore", env.manager_timeout_s):
        if env.membership.node is not None:
            raise AlreadyInSwarm
        await env.file.restore_backup(backup)
        env.membership.error = ""
    await resume(env)
    if (node := env.membership.node) is None:
        raise Unavailable(f"the files are back, but cannot be used: {env.membership.error}")
    try:
        async with asyncio.timeout(env.manager_timeout_s):
            await node.wait_ready()
    except TimeoutError as error:
        reason = node.not_ready_reason
        raise Unavailable(f"the files are back, but the node is not ready: {reason}") from error
    if error_message := node.refusal or node.status.error:
        raise Unavailable(f"the files are back, but cannot be used: {error_message}")
    return node.node_id


async def _leave_unusable_swarm(env: SwarmEnv) -> None:
    _check_membership(env)
    if env.membership.node is not None or env.membership.has_damaged_files:
        await leave(env, force=True)


def _check_membership(env: SwarmEnv) -> None:
    node = env.membership.node
    if env.membership.clone is not None or env.membership.has_damaged_files:
        raise AlreadyInSwarm  # as an init would, but before anything is read
    if node is not None and not (node.is_only_manager and node.status.fault is not None):
        raise AlreadyInSwarm

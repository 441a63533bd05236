"""`skep cluster restore`: create a swarm from a backup."""

from __future__ import annotations

from msgspec import Struct

from agent.swarm.env import SwarmEnv
from agent.swarm.init import init
from skep.api.errors import InvalidArgument
from skep.api.types.swarm import SwarmInitRequest


class RestoreRequest(Struct, frozen=True, kw_only=True):
    """The body of POST /cluster/restore: a file on this machine, its key, and addresses."""

    Path: str = ""
    Key: str = ""
    AdvertiseAddr: str = ""
    ListenAddr: str = ""
    DataPathAddr: str = ""


async def restore(env: SwarmEnv, request: RestoreRequest) -> str:
    """Restore a swarm, wait until its only manager is ready, and return the node's id.

    Errors:  AlreadyInSwarm; ManagerFailed for an invalid backup. A failure leaves no state behind.
    """
    if not request.Path.startswith("/"):
        raise InvalidArgument("the backup's path must be absolute")
    init_request = SwarmInitRequest(
        AdvertiseAddr=request.AdvertiseAddr,
        ListenAddr=request.ListenAddr,
        DataPathAddr=request.DataPathAddr,
    )
    return await init(env, init_request, backup=request.Path, backup_key=request.Key)

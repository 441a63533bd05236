"""Ask the other managers to encrypt their state with the unlock key.

The request is sent only after a client has retrieved the key.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable

import structlog

from manager.raft.members import RaftMembers
from protos.skep.v1.ca_pb2 import AdoptUnlockKeyRequest
from skep.api.errors import SkepError
from skep.transport.channel import Channel, Stub

log = structlog.get_logger(__name__)

_TIMEOUT_S = 10.0


async def announce_unlock_key(
    members: RaftMembers, own_id: str, open_channel: Callable[[str], Channel], digest: str
) -> None:
    """Ask the reachable managers to adopt the key with this digest, and wait for their responses.

    Unreachable managers adopt the key later, without being asked.
    """

    async def announce(address: str) -> None:
        try:
            async with open_channel(address) as channel:
                request = AdoptUnlockKeyRequest(kek_digest=digest)
                await Stub(channel, "skep.v1.CA").AdoptUnlockKey(request, timeout=_TIMEOUT_S)
        except SkepError as error:
            log.warning("manager.lock_change_not_confirmed", manager=address, reason=error.message)

    await asyncio.gather(
        *(
            announce(member.address)
            for member in await members.list_from_leader()
            if member.node_id != own_id and member.is_reachable is not False
        )
    )

"""Join a cluster as a manager, through its leader."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from typing import TypeVar

import structlog

from api.errors import Expired, Unavailable
from manager.adapters.membership_client import MembershipClient
from manager.consensus.roster import MemberAddress
from manager.ports.members import RaftMember
from pki.channels import Credentials, open_channel
from pki.tokens import parse_unlock_key
from process.backoff import Backoff
from process.clock import Clock
from protos.errors import translate_rpc_errors
from protos.skep.v1.ca_pb2 import GetUnlockKeyRequest
from protos.skep.v1.ca_pb2_grpc import CAStub

T = TypeVar("T")

log = structlog.get_logger(__name__)

_BACKOFF = Backoff(first_s=0.1, longest_s=2.0)
_ASK_LIMIT_S = 3.0


async def fetch_unlock_key(
    credentials: Credentials, managers: Sequence[str], clock: Clock
) -> bytes | None:
    """Return the key that locks the cluster's managers; None if they are not locked.

    Fetch it before creating keys, so that these are never on disk unlocked.
    Errors:  Forbidden and others: the cluster does not know this node as a manager.
    """

    async def ask(through: str) -> bytes | None:
        async with open_channel(through, credentials) as channel:
            with translate_rpc_errors():
                answer = await CAStub(channel).GetUnlockKey(
                    GetUnlockKeyRequest(), timeout=_ASK_LIMIT_S
                )
        return parse_unlock_key(answer.unlock_key) if answer.unlock_key else None

    return await _first_answer([*managers], ask, clock, "manager.no_unlock_key_yet")


async def join_cluster(
    client: MembershipClient,
    managers: Sequence[str],
    raft_id: int,
    local_member: MemberAddress,
    clock: Clock,
) -> None:
    """Become a member, at first as a learner; retry until it succeeds.

    Errors:  Conflict, Forbidden and others: the cluster refuses this member.
    """
    known = [*managers]

    async def ask(through: str) -> None:
        members = await client.list(through, _ASK_LIMIT_S)
        known.extend(
            member.address
            for member in members
            if member.address not in (*known, local_member.address)
        )
        await client.join(_leader(members, through), raft_id, local_member.address)
        log.info("manager.joined", through=through)

    await _first_answer(known, ask, clock, "manager.not_joined_yet")


async def _first_answer(
    managers: list[str], ask: Callable[[str], Awaitable[T]], clock: Clock, event: str
) -> T:
    """Return the first answer of any manager, asking one after another until one replies.

    Some managers may be gone for good. `ask` may add more managers to the list.
    """
    rounds = 0
    while True:
        for through in managers:
            try:
                return await ask(through)
            except (Unavailable, Expired) as error:
                log.info(event, through=through, reason=error.message)
        rounds += 1
        await clock.sleep(_BACKOFF.wait_s(rounds, 0.5))


def _leader(members: Sequence[RaftMember], through: str) -> str:
    """Return the leader's address. Errors: Unavailable if there is none."""
    for member in members:
        if member.is_leader:
            return member.address
    raise Unavailable(f"the manager at {through} does not know a leader")

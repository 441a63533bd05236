"""Join a cluster as a manager, through its leader."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from typing import TypeVar

import structlog

from manager.raft.members import MemberAddress, RaftMember
from manager.server.membership_client import MembershipClient
from protos.skep.v1.ca_pb2 import GetUnlockKeyRequest
from skep.api.errors import Expired, Unavailable
from skep.pki.channels import Credentials
from skep.pki.errors import CertificateExpired
from skep.pki.manager_channel import PrepareChannels, open_manager_channel
from skep.pki.tokens import parse_unlock_key
from skep.process.backoff import Backoff
from skep.process.clock import Clock
from skep.transport.channel import Stub

T = TypeVar("T")

log = structlog.get_logger(__name__)

_BACKOFF = Backoff(initial_s=0.1, max_s=2.0)
_FIXED_JITTER = 0.5
_TIMEOUT_S = 3.0


async def fetch_unlock_key(
    load_credentials: Callable[[], Awaitable[Credentials]],
    managers: Sequence[str],
    prepare_channels: PrepareChannels,
    clock: Clock,
) -> bytes | None:
    """Return the cluster's unlock key; None if autolock is off.

    Call this before creating the manager's keys, so that they are never stored unprotected.
    Errors:  a SkepError such as Forbidden, if the cluster does not know this node as a manager.
    """

    async def attempt(address: str) -> bytes | None:
        credentials = await load_credentials()
        async with open_manager_channel(address, credentials, prepare_channels) as channel:
            response = await Stub(channel, "skep.v1.CA").GetUnlockKey(
                GetUnlockKeyRequest(), timeout=_TIMEOUT_S
            )
        return parse_unlock_key(response.unlock_key) if response.unlock_key else None

    return await _retry_on_any_manager([*managers], attempt, clock, "manager.no_unlock_key_yet")


async def join_cluster(
    client: MembershipClient,
    managers: Sequence[str],
    raft_id: int,
    local_member: MemberAddress,
    clock: Clock,
) -> None:
    """Join the Raft cluster as a learner; retry until that succeeds.

    Errors:  a SkepError such as Conflict or Forbidden, if the cluster rejects this member.
    """
    addresses = [*managers]

    async def attempt(address: str) -> None:
        members = await client.list(address, _TIMEOUT_S)
        addresses.extend(
            member.address
            for member in members
            if member.address not in (*addresses, local_member.address)
        )
        await client.join(_get_leader_address(members, address), raft_id, local_member.address)
        log.info("manager.joined", through=address)

    await _retry_on_any_manager(addresses, attempt, clock, "manager.not_joined_yet")


async def _retry_on_any_manager(
    managers: list[str], attempt: Callable[[str], Awaitable[T]], clock: Clock, log_event: str
) -> T:
    """Try the managers in turn, with a back-off between rounds; return the first result.

    Some managers may be gone permanently. `attempt` may add managers to the list. The daemon
    renews an expired certificate meanwhile.
    """
    failed_rounds = 0
    while True:
        for address in managers:
            try:
                return await attempt(address)
            except (Unavailable, Expired, CertificateExpired) as error:
                log.info(log_event, through=address, reason=error.message)
        failed_rounds += 1
        await clock.sleep(_BACKOFF.delay_s(failed_rounds, _FIXED_JITTER))


def _get_leader_address(members: Sequence[RaftMember], address: str) -> str:
    """Return the leader's address. Errors: Unavailable if there is none."""
    for member in members:
        if member.is_leader:
            return member.address
    raise Unavailable(f"the manager at {address} does not know a leader")

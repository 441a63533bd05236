"""Refuse a join whose automatically chosen address is hidden from the cluster by NAT."""

from __future__ import annotations

from collections.abc import Collection, Sequence

import structlog

from agent.swarm.env import SwarmEnv
from skep.api.errors import InvalidArgument, SkepError

log = structlog.get_logger(__name__)


class BehindNat(InvalidArgument):
    """The managers see this machine at an address that it does not have."""

    def __init__(self, chosen: str, seen: str) -> None:
        super().__init__(
            f"this machine is behind NAT: the manager sees it as {seen}, so overlay networks "
            f"would not work at its own address {chosen}. Join with --advertise-addr {seen} and "
            "let the router forward the tunnels' port (4789/udp) to this machine, and for a "
            f"manager also 2377/tcp. If the other nodes do reach it at {chosen}, give the flag "
            "that address instead"
        )


async def check_not_behind_nat(
    env: SwarmEnv, remotes: Sequence[str], token: str, chosen: str
) -> None:
    """Ask a manager for the address from which this machine connects. Errors: BehindNat.

    The join is refused only if NAT is certain. The user may have given a load balancer's address,
    or an address on another network, so the manager is asked again at the addresses that nodes use.
    Errors are ignored: the manager may be too old for this check, and the join itself reports any
    other error.
    """
    own = await env.list_addresses()
    for remote in remotes:
        try:
            seen = await _find_foreign_source(env, remote, token, own)
        except SkepError as error:
            log.debug("swarm.nat_not_checked", manager=remote, error=error.message)
            continue
        if seen:
            raise BehindNat(chosen, seen)
        return


async def _find_foreign_source(env: SwarmEnv, remote: str, token: str, own: Collection[str]) -> str:
    """Return the source address that a manager sees if every direct path is NATed; else ""."""
    first = await env.ask_source_address(remote, token)
    if first.source in own:
        return ""
    seen = ""
    for address in first.direct_addresses:
        answer = first if address == remote else await env.ask_source_address(address, token)
        if answer.source in own:
            return ""
        seen = answer.source
    return seen

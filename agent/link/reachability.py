"""Find a manager that accepts TCP connections, so that the agent skips unresponsive managers.

The kernel retransmits an unanswered SYN with exponential backoff, so one long attempt would be slow
to notice a restored link. Overlapping attempts notice it within half a second, and still tolerate a
slow link.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Sequence

from skep.api.errors import Unavailable
from skep.process.clock import Clock
from skep.process.tasks import cancel

_ROUNDS = 4
_ROUND_S = 0.5
_HEAD_START_S = 0.2


class Unreachable(Unavailable):
    """None of the managers accepts a connection."""

    def __init__(self, address: str, reason: str = "") -> None:
        super().__init__(f"failed to connect to {address}: {reason or 'no answer'}")
        self.has_timed_out = not reason


async def find_reachable(
    addresses: Sequence[str], check_port: Callable[[str], Awaitable[None]], clock: Clock
) -> str:
    """Return the first address to accept a connection; `addresses[0]` gets a head start.

    The timeout is a series of short sleeps, so a stall of this process uses up at most one sleep.
    Errors:  Unreachable; raised immediately if all addresses refuse the connection.
    """
    steps = [(addresses[:1], _HEAD_START_S), (addresses[1:], _ROUND_S - _HEAD_START_S)] * _ROUNDS
    attempts: dict[asyncio.Future[None], str] = {}
    reasons: dict[str, str] = {}
    try:
        for step_addresses, duration_s in steps:
            for address in step_addresses:
                attempts[asyncio.ensure_future(check_port(address))] = address
            if accepted := await _wait_for_connection(attempts, reasons, clock, duration_s):
                return accepted
            if reasons.keys() >= set(addresses):
                break
    finally:
        await cancel(*attempts)
    raise Unreachable(addresses[0], reasons.get(addresses[0], ""))


async def _wait_for_connection(
    attempts: dict[asyncio.Future[None], str],
    reasons: dict[str, str],
    clock: Clock,
    duration_s: float,
) -> str | None:
    """Return the first address that connects in time; record connection errors in `reasons`."""
    timer = asyncio.ensure_future(clock.sleep(duration_s))
    try:
        while attempts and not timer.done():
            await asyncio.wait([timer, *attempts], return_when=asyncio.FIRST_COMPLETED)
            accepted = None
            for attempt in [attempt for attempt in attempts if attempt.done()]:
                address = attempts.pop(attempt)
                try:
                    attempt.result()
                except Unavailable as error:
                    reasons[address] = error.message
                else:
                    accepted = accepted or address
            if accepted:
                return accepted
    finally:
        await cancel(timer)
    return None

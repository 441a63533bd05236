"""The WireGuard gRPC service: nodes watch their peers, and report their keys and routes."""

from __future__ import annotations

from typing import Final

import msgspec

from manager.caller import Caller
from manager.feature import on_leader
from manager.loops.term import Term
from manager.wireguard.loop import WireGuardLoop
from protos import calls
from skep.api.types.networking.wireguard_sync import WireGuardReport, WireGuardWatchRequest
from skep.transport.server import FeedResponse


def watch(term: Term, caller: Caller, request: WireGuardWatchRequest) -> FeedResponse[bytes]:
    """Send the caller its peers, and then their changes. Errors: NoSession."""
    feed = term.get(WireGuardLoop).watch(caller.node_id, request, caller.host)
    return FeedResponse(feed, lambda encoded_update: [msgspec.Raw(encoded_update)])


async def report(term: Term, caller: Caller, request: WireGuardReport) -> None:
    """Record the caller's report. Errors: NoSession, InvalidArgument."""
    await term.get(WireGuardLoop).report(caller.node_id, request)


HANDLERS: Final = (
    on_leader(calls.WATCH_WIREGUARD, watch),
    on_leader(calls.REPORT_WIREGUARD, report),
)

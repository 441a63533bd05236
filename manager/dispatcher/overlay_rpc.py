"""The Overlay gRPC service: streams network updates to agents, and attaches their containers."""

from __future__ import annotations

from typing import Final

from manager.allocator.network_keys import NetworkKeyLoop
from manager.caller import Caller
from manager.dispatcher.attachments import AttachmentRequest, attach, prune_attachments
from manager.dispatcher.overlay_messages import split_update
from manager.dispatcher.overlays import OverlayLoop
from manager.feature import on_leader
from manager.loops.term import Term
from manager.rollouts.analysis.core.reports import GatewayReports
from manager.state.queries.cluster_network import network_to_api
from protos import calls
from protos.overlay import attachment_to_wire, report_from_wire
from protos.skep.v1 import overlay_pb2 as wire
from skep.api.types.networking.overlay import AttachmentAddresses, OverlayUpdate
from skep.transport.server import FeedResponse

# Upper limit of the timeout that a caller of `Settled` may request.
_MAX_WAIT_S = 30.0


def watch(term: Term, caller: Caller, request: wire.OverlayRequest) -> FeedResponse[OverlayUpdate]:
    """Send the caller's node its networks, then their changes. Errors: NoSession."""
    changes = term.get(OverlayLoop).changes(
        caller.node_id,
        request.session_id,
        supports_target_deltas=request.takes_targets,
        supports_canary_deltas=request.takes_canaries,
    )
    return FeedResponse(changes, split_update)


def confirm(term: Term, caller: Caller, request: wire.ConfirmRequest) -> None:
    """Record that the caller's node has applied its updates. Errors: NoSession."""
    loop = term.get(OverlayLoop)
    loop.confirm(caller.node_id, request.session_id, request.sequence, request.draining)


def report_gateway(term: Term, caller: Caller, request: wire.ReportRequest) -> None:
    """Record the report of the caller's gateway. Errors: NoSession, Unsupported."""
    term.get(OverlayLoop).check_session(caller.node_id, request.session_id)
    term.get(GatewayReports).add(caller.node_id, report_from_wire(request))


async def wait_settled(
    term: Term, caller: Caller, request: wire.SettledRequest
) -> wire.SettledResponse:
    """Wait until all nodes have applied the current state, and the task has been drained.

    Errors:  NoSession.
    """
    loop, started_s = term.get(OverlayLoop), term.clock.now_s()
    timeout_s = min(request.limit_ms / 1000, _MAX_WAIT_S)
    loop.check_session(caller.node_id, request.session_id)
    if await loop.linger(request.task_id, timeout_s):
        return wire.SettledResponse(settled=False, draining=True)
    is_settled = await loop.wait_settled(
        caller.node_id, request.session_id, timeout_s, request.task_id
    )
    is_draining = await loop.drains.is_draining(
        request.task_id, started_s + timeout_s, is_settled=is_settled
    )
    term.check_current()  # a former leader has no current request counts
    return wire.SettledResponse(settled=is_settled, draining=is_draining)


async def attach_container(
    term: Term, caller: Caller, request: wire.AttachRequest
) -> wire.AttachResponse:
    """Attach a container of the caller's node to a network. Errors: NoSession; see `attach`."""
    term.get(OverlayLoop).check_session(caller.node_id, request.session_id)
    network, addresses = await attach(
        term.store,
        term.clock,
        caller.node_id,
        request.container_id,
        AttachmentRequest(request.network, [*request.names], [*request.addresses]),
    )
    return attachment_to_wire(AttachmentAddresses(network_to_api(network), tuple(addresses)))


async def keep_attachments(term: Term, caller: Caller, request: wire.KeepRequest) -> None:
    """Release the attachments of the caller's node that the request lacks. Errors: NoSession."""
    # Refuse late calls of a closed session: their attachment list may be stale.
    term.get(OverlayLoop).check_session(caller.node_id, request.session_id)
    in_use = {
        (attachment.container_id, attachment.network_id) for attachment in request.attachments
    }
    await prune_attachments(term.store, caller.node_id, in_use)


async def renew_keys(term: Term, caller: Caller, request: wire.RenewKeysRequest) -> None:
    """Rotate the network keys early, because the caller has exhausted one. Errors: NoSession."""
    term.get(OverlayLoop).check_session(caller.node_id, request.session_id)
    await term.get(NetworkKeyLoop).renew()


HANDLERS: Final = (
    on_leader(calls.WATCH_OVERLAYS, watch),
    on_leader(calls.CONFIRM_OVERLAYS, confirm),
    on_leader(calls.REPORT_GATEWAY, report_gateway),
    on_leader(calls.WAIT_SETTLED, wait_settled),
    on_leader(calls.ATTACH, attach_container),
    on_leader(calls.KEEP_ATTACHMENTS, keep_attachments),
    on_leader(calls.RENEW_KEYS, renew_keys),
)

"""The Overlay gRPC service: streams network updates to agents, and attaches their containers."""

from __future__ import annotations

from collections.abc import Callable

from manager.allocator.network_keys import NetworkKeyLoop
from manager.caller import caller
from manager.dispatcher.attachments import AttachmentRequest, attach, prune_attachments
from manager.dispatcher.overlay_messages import split_update
from manager.dispatcher.overlays import OverlayLoop
from manager.raft.proposals import NotLeader
from manager.rollouts.analysis.core.reports import GatewayReports
from manager.state.queries.cluster_network import network_to_api
from manager.state.replicated_store import ReplicatedStore
from protos.overlay import attachment_to_wire, report_from_wire
from protos.skep.v1 import overlay_pb2 as wire
from skep.api.types.overlay import AttachmentAddresses, OverlayUpdate
from skep.process.clock import Clock
from skep.transport.server import FeedResponse, ServerCall

# Upper limit of the timeout that a caller of `Settled` may request.
_MAX_WAIT_S = 30.0


class OverlayRpcService:
    """Serves only on the leader; the `get_*` callables return None on a follower."""

    def __init__(
        self,
        get_loop: Callable[[], OverlayLoop | None],
        get_key_loop: Callable[[], NetworkKeyLoop | None],
        get_reports: Callable[[], GatewayReports | None],
        store: ReplicatedStore,
        clock: Clock,
    ) -> None:
        self._get_reports = get_reports
        self._get_loop = get_loop
        self._get_key_loop = get_key_loop
        self._store = store
        self._clock = clock

    def Watch(
        self, request: wire.OverlayRequest, context: ServerCall
    ) -> FeedResponse[OverlayUpdate]:
        """Send the caller's node its networks, then their changes.

        Errors:  NoSession, NotLeader.
        """
        loop = self._require_loop()
        changes = loop.changes(
            caller().node_id, request.session_id, supports_target_deltas=request.takes_targets
        )
        return FeedResponse(changes, split_update)

    def Confirm(self, request: wire.ConfirmRequest, context: ServerCall) -> wire.ConfirmResponse:
        """Record that the caller's node has applied its updates. Errors: NoSession, NotLeader."""
        self._require_loop().confirm(
            caller().node_id, request.session_id, request.sequence, request.draining
        )
        return wire.ConfirmResponse()

    def Report(self, request: wire.ReportRequest, context: ServerCall) -> wire.ReportResponse:
        """Record the report of the caller's gateway. Errors: NoSession, NotLeader, Unsupported."""
        self._require_loop().check_session(caller().node_id, request.session_id)
        reports = self._get_reports()
        if reports is None:
            raise NotLeader
        reports.add(caller().node_id, report_from_wire(request))
        return wire.ReportResponse()

    async def Settled(
        self, request: wire.SettledRequest, context: ServerCall
    ) -> wire.SettledResponse:
        """Wait until all nodes have applied the current state, and the task has been drained.

        Errors:  NoSession, NotLeader.
        """
        loop, started_s = self._require_loop(), self._clock.now_s()
        timeout_s = min(request.limit_ms / 1000, _MAX_WAIT_S)
        loop.check_session(caller().node_id, request.session_id)
        if await loop.linger(request.task_id, timeout_s):
            return wire.SettledResponse(settled=False, draining=True)
        is_settled = await loop.wait_settled(
            caller().node_id, request.session_id, timeout_s, request.task_id
        )
        is_draining = await loop.drains.is_draining(
            request.task_id, started_s + timeout_s, is_settled=is_settled
        )
        self._require_loop()  # a former leader has no current request counts
        return wire.SettledResponse(settled=is_settled, draining=is_draining)

    async def Attach(self, request: wire.AttachRequest, context: ServerCall) -> wire.AttachResponse:
        """Attach a container of the caller's node to a network.

        Errors:  NoSession, NotLeader; the errors of `attach`.
        """
        self._require_loop().check_session(caller().node_id, request.session_id)
        network, addresses = await attach(
            self._store,
            self._clock,
            caller().node_id,
            request.container_id,
            AttachmentRequest(request.network, [*request.names], [*request.addresses]),
        )
        return attachment_to_wire(AttachmentAddresses(network_to_api(network), tuple(addresses)))

    async def Keep(self, request: wire.KeepRequest, context: ServerCall) -> wire.KeepResponse:
        """Release the attachments of the caller's node, except for the attachments in the request.

        Errors:  NoSession, NotLeader.
        """
        # Refuse late calls of a closed session: their attachment list may be stale.
        self._require_loop().check_session(caller().node_id, request.session_id)
        in_use = {
            (attachment.container_id, attachment.network_id) for attachment in request.attachments
        }
        await prune_attachments(self._store, caller().node_id, in_use)
        return wire.KeepResponse()

    async def RenewKeys(
        self, request: wire.RenewKeysRequest, context: ServerCall
    ) -> wire.RenewKeysResponse:
        """Rotate the network keys early, because the caller's node has exhausted its key.

        Errors:  NoSession, NotLeader.
        """
        self._require_loop().check_session(caller().node_id, request.session_id)
        key_loop = self._get_key_loop()
        if key_loop is None:
            raise NotLeader
        await key_loop.renew()
        return wire.RenewKeysResponse()

    def _require_loop(self) -> OverlayLoop:
        loop = self._get_loop()
        if loop is None:
            raise NotLeader
        return loop

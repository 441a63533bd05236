"""The Overlay gRPC service: streams network updates to agents, and attaches their containers."""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable, Iterable, Iterator
from itertools import chain

from msgspec.structs import replace

from api.types.overlay import AttachmentAddresses, NetworkUpdate, OverlayService, OverlayUpdate
from manager.cluster.attachments import AttachmentRequest, attach, prune_attachments
from manager.core.cluster_network import network_to_api
from manager.gateway.core.reports import GatewayReports
from manager.loops.network_keys import NetworkKeyLoop
from manager.loops.overlays import OverlayLoop
from manager.ports.outcomes import NotLeader
from manager.rpc.auth import caller
from manager.store.replicated_store import ReplicatedStore
from process.clock import Clock
from protos.overlay import attachment_to_wire, report_from_wire, to_wire
from protos.skep.v1 import overlay_pb2 as wire
from transport.server import ServerCall

# Members and services per message, which keeps it well below gRPC's limit.
_ITEMS_PER_MESSAGE = 2000
# When sizing a message, this many bytes of certificates count as one item.
_CERTIFICATE_BYTES_PER_ITEM = 500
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

    async def Watch(
        self, request: wire.OverlayRequest, context: ServerCall
    ) -> AsyncIterator[wire.OverlayMessage]:
        """Send the caller's node its networks, then their changes.

        Errors:  NoSession, NotLeader.
        """
        loop = self._require_loop()
        changes = loop.changes(
            caller().node_id, request.session_id, supports_target_deltas=request.takes_targets
        )
        async for update in changes:
            for message in split_update(update):
                yield message

    async def Confirm(
        self, request: wire.ConfirmRequest, context: ServerCall
    ) -> wire.ConfirmResponse:
        """Record that the caller's node has applied its updates. Errors: NoSession, NotLeader."""
        self._require_loop().confirm(
            caller().node_id, request.session_id, request.sequence, request.draining
        )
        return wire.ConfirmResponse()

    async def Report(self, request: wire.ReportRequest, context: ServerCall) -> wire.ReportResponse:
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
        is_settled = await loop.wait_settled(caller().node_id, request.session_id, timeout_s)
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
        # Refuse late calls of a closed session: their list is older than the current addresses.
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


def split_update(update: OverlayUpdate) -> Iterator[wire.OverlayMessage]:
    """Split an update into messages; the last message has the keys and the sequence number."""
    batches = [*_split_changes(update.networks)]
    for number, batch in enumerate(batches, start=1):
        is_last = number == len(batches)
        message = to_wire(
            OverlayUpdate(
                is_complete=update.is_complete and number == 1,
                networks=tuple(batch),
                sequence=update.sequence if is_last else update.sequence - 1,
                keys=update.keys if is_last else None,
            )
        )
        message.has_more = not is_last
        yield message


def _split_changes(changes: Iterable[NetworkUpdate]) -> Iterator[list[NetworkUpdate]]:
    """Group changes into at least one batch; a large change to one network is split up."""
    batch: list[NetworkUpdate] = []
    item_count = 0
    for change in changes:
        for part in chain.from_iterable(map(_split_by_certificates, _split_by_members(change))):
            part_item_count = (
                len(part.members) + sum(map(_count_items, part.services)) + len(part.targets) + 1
            )
            if batch and item_count + part_item_count > _ITEMS_PER_MESSAGE:
                yield batch
                batch, item_count = [], 0
            batch.append(part)
            item_count += part_item_count
    yield batch


def _count_items(service: OverlayService) -> int:
    certificates = () if service.http is None else service.http.certificates
    return (
        1 + sum(len(certificate.pem) for certificate in certificates) // _CERTIFICATE_BYTES_PER_ITEM
    )


def _split_by_certificates(change: NetworkUpdate) -> Iterator[NetworkUpdate]:
    """Split a change by its services if their certificates are too large for one message.

    Without large certificates the list of services is never split, because older nodes would
    mistake the first part for the full list.
    """
    start = item_count = 0
    for position, service in enumerate(change.services):
        if item_count > _ITEMS_PER_MESSAGE:
            yield NetworkUpdate(
                network_id=change.network_id,
                network=change.network,
                members=change.members,
                services=change.services[start:position],
            )
            change, start, item_count = replace(change, network=None, members=()), position, 0
        item_count += _count_items(service) - 1
    yield replace(change, services=change.services[start:])


def _split_by_members(change: NetworkUpdate) -> Iterator[NetworkUpdate]:
    """Split a change into parts with a limited number of members each.

    The first part carries the network, and the last part carries all remaining fields.
    """
    members = change.members
    if len(members) <= _ITEMS_PER_MESSAGE:
        yield change
        return
    yield NetworkUpdate(
        network_id=change.network_id, network=change.network, members=members[:_ITEMS_PER_MESSAGE]
    )
    for start in range(_ITEMS_PER_MESSAGE, len(members), _ITEMS_PER_MESSAGE):
        part = members[start : start + _ITEMS_PER_MESSAGE]
        if start + _ITEMS_PER_MESSAGE < len(members):
            yield NetworkUpdate(network_id=change.network_id, members=part)
        else:
            yield replace(change, network=None, members=part)

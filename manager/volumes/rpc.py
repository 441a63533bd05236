"""The Volumes gRPC service: nodes watch their cluster volumes, and report their local volumes."""

from __future__ import annotations

from collections.abc import AsyncGenerator, AsyncIterator
from contextlib import aclosing, suppress

import msgspec

from manager.caller import caller
from manager.inventory.reports import store_report
from manager.state.core.errors import LaggedBehind
from manager.state.core.tables import TASKS, VOLUMES
from manager.state.core.transaction import Transaction
from manager.state.core.watch import WatchFilter
from manager.state.replicated_store import ReplicatedStore
from manager.volumes.core.publications import apply_report, list_assigned_volumes
from protos.skep.v1.dispatcher_pb2 import ApiValue, VolumesReportResponse, VolumesWatchRequest
from skep.api.errors import InvalidArgument
from skep.api.types.cluster_volumes import AssignedVolume, VolumeReport
from skep.api.types.node_volumes import InventoryReport
from skep.transport.server import ServerCall


class VolumesService:
    """Serves each node only the publications on that node."""

    def __init__(self, store: ReplicatedStore) -> None:
        self._store = store

    async def Watch(
        self, request: VolumesWatchRequest, context: ServerCall
    ) -> AsyncIterator[ApiValue]:
        """Send the caller its publications after each change. Errors: Unavailable."""
        async with aclosing(watch_volumes(self._store, caller().node_id)) as feed:
            async for volumes in feed:
                yield ApiValue(version=1, msgpack=msgspec.msgpack.encode(volumes))

    async def Report(self, request: ApiValue, context: ServerCall) -> VolumesReportResponse:
        """Store the caller's report on a publication. Errors: InvalidArgument, Unavailable."""
        try:
            report = msgspec.msgpack.decode(request.msgpack, type=VolumeReport)
        except msgspec.MsgspecError as error:
            raise InvalidArgument(f"invalid report on a volume: {error}") from error
        await store_publication_report(self._store, caller().node_id, report)
        return VolumesReportResponse()

    async def ReportInventory(self, request: ApiValue, context: ServerCall) -> ApiValue:
        """Store the caller's named volumes. Errors: InvalidArgument, NoSuchNode, Unavailable."""
        try:
            report = msgspec.msgpack.decode(request.msgpack, type=InventoryReport)
        except msgspec.MsgspecError as error:
            raise InvalidArgument(f"invalid report of volumes: {error}") from error
        reply = await store_report(self._store, caller().node_id, report)
        return ApiValue(version=1, msgpack=msgspec.msgpack.encode(reply))


async def watch_volumes(
    store: ReplicatedStore, node_id: str
) -> AsyncGenerator[list[AssignedVolume], None]:
    """Yield all publications on a node, and again after each change. Errors: Unavailable."""
    # A deposed leader must not offer a volume that the node has already released.
    await store.read_current()
    sent = None
    filters = (
        WatchFilter(VOLUMES, keys={"node": node_id}),
        WatchFilter(TASKS, keys={"node": node_id}, where=lambda task: bool(task.volumes)),
    )
    while True:
        with suppress(LaggedBehind), store.watch(*filters) as changes:
            if (volumes := list_assigned_volumes(store.view(), node_id)) != sent:
                yield (sent := volumes)
            await anext(changes)


async def store_publication_report(
    store: ReplicatedStore, node_id: str, report: VolumeReport
) -> None:
    """Apply a node's report; ignore it if the publication is gone. Errors: Unavailable."""

    def change(tx: Transaction) -> None:
        volume = tx.volumes.get(report.VolumeID)
        if volume is not None and (changed := apply_report(volume, node_id, report)) != volume:
            tx.volumes.update(changed)

    await store.update(change)

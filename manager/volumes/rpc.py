"""The Volumes gRPC service: nodes follow their cluster volumes, and report their named ones."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import aclosing

import msgspec

from manager.caller import caller
from manager.inventory.reports import store_report
from manager.state.replicated_store import ReplicatedStore
from manager.volumes import node_feed
from protos.skep.v1.dispatcher_pb2 import ApiValue, VolumesReportResponse, VolumesWatchRequest
from skep.api.errors import InvalidArgument
from skep.api.types.cluster_volumes import VolumeReport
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
        async with aclosing(node_feed.watch_volumes(self._store, caller().node_id)) as feed:
            async for volumes in feed:
                yield ApiValue(version=1, msgpack=msgspec.msgpack.encode(volumes))

    async def Report(self, request: ApiValue, context: ServerCall) -> VolumesReportResponse:
        """Store the caller's report on a publication. Errors: InvalidArgument, Unavailable."""
        try:
            report = msgspec.msgpack.decode(request.msgpack, type=VolumeReport)
        except msgspec.MsgspecError as error:
            raise InvalidArgument(f"invalid report on a volume: {error}") from error
        await node_feed.store_report(self._store, caller().node_id, report)
        return VolumesReportResponse()

    async def ReportInventory(self, request: ApiValue, context: ServerCall) -> ApiValue:
        """Store the caller's named volumes. Errors: InvalidArgument, NoSuchNode, Unavailable."""
        try:
            report = msgspec.msgpack.decode(request.msgpack, type=InventoryReport)
        except msgspec.MsgspecError as error:
            raise InvalidArgument(f"invalid report of volumes: {error}") from error
        reply = await store_report(self._store, caller().node_id, report)
        return ApiValue(version=1, msgpack=msgspec.msgpack.encode(reply))

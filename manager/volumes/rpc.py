"""The Volumes gRPC service: nodes watch their cluster volumes, and report their local volumes."""

from __future__ import annotations

from collections.abc import AsyncGenerator, AsyncIterator
from contextlib import aclosing, suppress
from typing import Final

from manager.caller import Caller
from manager.feature import FeatureEnv, on_any_manager
from manager.inventory.reports import store_report
from manager.state.core.errors import LaggedBehind
from manager.state.core.tables import TASKS, VOLUMES
from manager.state.core.transaction import Transaction
from manager.state.core.watch import WatchFilter
from manager.state.replicated_store import ReplicatedStore
from manager.volumes.core.publications import apply_report, list_assigned_volumes
from protos import calls
from protos.skep.v1.dispatcher_pb2 import VolumesWatchRequest
from skep.api.types.cluster_volumes import AssignedVolume, VolumeReport
from skep.api.types.data.node_volumes import InventoryReply, InventoryReport


async def watch(
    env: FeatureEnv, caller: Caller, request: VolumesWatchRequest
) -> AsyncIterator[list[AssignedVolume]]:
    """Send the caller its own publications after each change. Errors: Unavailable."""
    async with aclosing(watch_volumes(env.store, caller.node_id)) as feed:
        async for volumes in feed:
            yield volumes


async def report_publication(env: FeatureEnv, caller: Caller, request: VolumeReport) -> None:
    """Store the caller's report on a publication. Errors: Unavailable."""
    await store_publication_report(env.store, caller.node_id, request)


async def report_inventory(
    env: FeatureEnv, caller: Caller, request: InventoryReport
) -> InventoryReply:
    """Store the caller's named volumes. Errors: InvalidArgument, NoSuchNode, Unavailable."""
    return await store_report(env.store, caller.node_id, request)


HANDLERS: Final = (
    on_any_manager(calls.WATCH_VOLUMES, watch),
    on_any_manager(calls.REPORT_VOLUME, report_publication),
    on_any_manager(calls.REPORT_INVENTORY, report_inventory),
)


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

"""Send a node its publications, and store its reports on them."""

from __future__ import annotations

from collections.abc import AsyncGenerator
from contextlib import suppress

from manager.state.core.errors import LaggedBehind
from manager.state.core.tables import TASKS, VOLUMES
from manager.state.core.transaction import Transaction
from manager.state.core.watch import WatchFilter
from manager.state.replicated_store import ReplicatedStore
from manager.volumes.core.assignments import list_assigned_volumes
from manager.volumes.core.publications import apply_report
from skep.api.types.cluster_volumes import AssignedVolume, VolumeReport


async def watch_volumes(
    store: ReplicatedStore, node_id: str
) -> AsyncGenerator[list[AssignedVolume], None]:
    """Yield all publications on a node, and again after each change. Errors: Unavailable."""
    # A deposed leader must not offer a volume that the node has already given back.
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


async def store_report(store: ReplicatedStore, node_id: str, report: VolumeReport) -> None:
    """Apply a node's report; ignore it if the publication is gone. Errors: Unavailable."""

    def change(tx: Transaction) -> None:
        volume = tx.volumes.get(report.VolumeID)
        if volume is not None and (changed := apply_report(volume, node_id, report)) != volume:
            tx.volumes.update(changed)

    await store.update(change)

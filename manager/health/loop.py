"""The leader's loop that tracks which nodes are partitioned from their peers."""

from __future__ import annotations

import asyncio
from typing import Final, Never

import structlog

from manager.health.core.partitions import PartitionTracker, find_partitioned_nodes
from manager.health.core.reports import HealthReports
from manager.state.replicated_store import ReplicatedStore
from skep.process.clock import Clock

log = structlog.get_logger(__name__)

_INTERVAL_S: Final = 0.5
_DELAY_PER_ITEM_S: Final = 50e-6  # about 25 times the cost of checking one path or node
_MAX_INLINE_ITEMS: Final = 2000


async def track_partitioned_nodes(
    store: ReplicatedStore, clock: Clock, reports: HealthReports, tracker: PartitionTracker
) -> Never:
    """Update the tracker while any path is broken; otherwise wait for a report."""
    changed = asyncio.Event()

    def wake(_node_id: str) -> None:
        changed.set()

    reports.listeners.append(wake)
    try:
        while True:
            changed.clear()
            view, latest = store.view(), dict(reports.latest)
            path_count = sum(len(report.broken_paths) for report in latest.values())
            item_count = path_count and path_count + len(view.nodes)
            if item_count > _MAX_INLINE_ITEMS:
                partitioned_nodes = await asyncio.to_thread(find_partitioned_nodes, view, latest)
            else:
                partitioned_nodes = find_partitioned_nodes(view, latest)
            del view  # do not pin an old version of the store in memory while sleeping
            before = tracker.confirmed
            tracker.update(partitioned_nodes, clock.now_s())
            if (after := tracker.confirmed) != before:
                node_ids = sorted(after.node_ids | after.encrypted_node_ids)
                log.warning("nodes.cut_off", count=len(node_ids), node_ids=node_ids[:10])
            if not path_count and not after:
                await changed.wait()
            await clock.sleep(max(_INTERVAL_S, item_count * _DELAY_PER_ITEM_S))
    finally:
        reports.listeners.remove(wake)

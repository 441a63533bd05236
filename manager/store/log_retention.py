"""Apply the cluster's Raft settings for snapshots and log retention."""

from __future__ import annotations

from contextlib import suppress

from manager.consensus.consensus import Consensus
from manager.core.store.errors import LaggedBehind
from manager.core.store.tables import CLUSTERS
from manager.core.store.watch import WatchFilter
from manager.store.replicated_store import ReplicatedStore


async def watch_raft_config(store: ReplicatedStore, consensus: Consensus) -> None:
    """Apply SnapshotInterval and LogEntriesForSlowFollowers on each change, until cancelled."""
    while True:
        with suppress(LaggedBehind), store.watch(WatchFilter(CLUSTERS)) as changes:
            while True:
                for cluster in store.view().clusters:
                    raft = cluster.spec.Raft
                    consensus.set_retention(
                        snapshot_entries=raft.SnapshotInterval,
                        trailing_entries=raft.LogEntriesForSlowFollowers,
                    )
                await anext(changes)

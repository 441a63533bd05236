"""Settings for how much of its log a manager keeps, from the cluster's spec."""

from __future__ import annotations

from contextlib import suppress

from manager.consensus.consensus import Consensus
from manager.core.store.errors import LaggedBehind
from manager.core.store.tables import CLUSTERS
from manager.core.store.watch import WatchFilter
from manager.store.replicated_store import ReplicatedStore


async def watch_raft_config(store: ReplicatedStore, consensus: Consensus) -> None:
    """Keep SnapshotInterval and LogEntriesForSlowFollowers in force until cancelled."""
    while True:
        with suppress(LaggedBehind), store.watch(WatchFilter(CLUSTERS)) as changes:
            while True:
                for cluster in store.view().clusters:
                    raft = cluster.spec.Raft
                    consensus.keep(
                        snapshot_entries=raft.SnapshotInterval,
                        trailing_entries=raft.LogEntriesForSlowFollowers,
                    )
                await anext(changes)

"""Apply the cluster's Raft settings: snapshots, log retention and timing."""

from __future__ import annotations

from contextlib import suppress

from manager.raft.node import RaftNode
from manager.state.core.errors import LaggedBehind
from manager.state.core.query import View
from manager.state.core.tables import CLUSTERS
from manager.state.core.watch import WatchFilter
from manager.state.replicated_store import ReplicatedStore
from skep.api.raft_timing import TIMING_SCHEMA


async def watch_raft_config(store: ReplicatedStore, consensus: RaftNode) -> None:
    """Apply the spec's Raft settings on each change, until cancelled.

    The tick settings take effect only once the schema has reached `TIMING_SCHEMA`. The entry that
    raises the schema to that version also changes the cluster object, so watching it is enough.
    """
    while True:
        with suppress(LaggedBehind), store.watch(WatchFilter(CLUSTERS)) as changes:
            while True:
                _apply_settings(store.view(), consensus)
                await anext(changes)


def _apply_settings(view: View, consensus: RaftNode) -> None:
    for cluster in view.clusters:
        raft = cluster.spec.Raft
        consensus.set_retention(
            snapshot_entries=raft.SnapshotInterval,
            trailing_entries=raft.LogEntriesForSlowFollowers,
        )
        if view.schema >= TIMING_SCHEMA:
            consensus.set_ticks(election_tick=raft.ElectionTick, heartbeat_tick=raft.HeartbeatTick)

"""The manager's Raft and store gauges, computed at scrape time."""

from __future__ import annotations

import os
from collections import Counter
from collections.abc import Callable, Iterable, Mapping
from pathlib import Path
from typing import Final

from manager.raft.member_status import ConsensusStatus
from manager.raft.node import RaftNode
from manager.reporting.metrics import Gauge
from manager.state.core.query import View
from manager.state.core.tables import TABLES
from manager.state.replicated_store import ReplicatedStore

# Maps each gauge's name to its help text, and to the function that reads its value.
RAFT_GAUGES: Final[Mapping[str, tuple[str, Callable[[ConsensusStatus], float]]]] = {
    "skep_raft_term": ("Current Raft term.", lambda status: status.term),
    "skep_raft_is_leader": (
        "1 if this manager is the leader.",
        lambda status: status.leader_state.is_ready_leader,
    ),
    "skep_raft_has_leader": (
        "1 if this manager knows of a leader.",
        lambda status: status.leader_state.leader != 0,
    ),
    "skep_raft_commit_index": (
        "Index of the last committed entry.",
        lambda status: status.commit_index,
    ),
    "skep_raft_applied_index": (
        "Index of the last applied entry.",
        lambda status: status.applied_index,
    ),
    "skep_raft_last_index": ("Index of the last log entry.", lambda status: status.last_index),
    "skep_raft_snapshot_index": (
        "Index of the last entry in the newest snapshot.",
        lambda status: status.snapshot_index,
    ),
    "skep_raft_members": (
        "Number of managers, including learners.",
        lambda status: len(status.members),
    ),
}


def read_disk_gauges(state_dir: Path) -> list[Gauge]:
    """Return the size and the free space of the Raft log's disk. Blocks: call it in a thread."""
    disk = os.statvfs(state_dir)
    size_bytes, free_bytes = disk.f_blocks * disk.f_frsize, disk.f_bavail * disk.f_frsize
    return [
        Gauge("skep_raft_disk_size_bytes", "Size of the Raft log's disk.", [((), size_bytes)]),
        Gauge("skep_raft_disk_free_bytes", "Free space for the Raft log.", [((), free_bytes)]),
    ]


def collect_gauges(consensus: RaftNode, store: ReplicatedStore) -> Iterable[Gauge]:
    """Yield the gauges of the Raft state and of the store's object counts."""
    status = consensus.status()
    for name, (help_text, read) in RAFT_GAUGES.items():
        yield Gauge(name, help_text, [((), float(read(status)))])
    yield from collect_store_gauges(store.view())


def collect_store_gauges(view: View) -> Iterable[Gauge]:
    """Yield the gauges of the store's version and of its object counts."""
    yield Gauge("skep_store_version", "Log index of the last change.", [((), float(view.version))])
    object_samples = [((kind,), float(len(view.rows(table)))) for kind, table in TABLES.items()]
    yield Gauge("skep_store_objects", "Number of objects, by kind.", object_samples, ("kind",))
    states = Counter(node.status.State or "unknown" for node in view.nodes)
    node_samples = [((state,), float(count)) for state, count in sorted(states.items())]
    yield Gauge("skep_nodes", "Number of nodes, by state.", node_samples, ("state",))

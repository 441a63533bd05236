"""Restore a follower from the leader's snapshot."""

from __future__ import annotations

from manager.raft.core.members import from_conf_state
from manager.raft.core.messages import Snapshot
from manager.raft.core.state import RaftState
from manager.raft.core.status import RaftRole


def restore(state: RaftState, snapshot: Snapshot) -> bool:
    """Restore the log and the configuration from a snapshot; return False if it is ignored.

    A snapshot is ignored if it is out of date, or does not include this member. It is also ignored
    while committed entries are being applied, because a conf change among them would be applied on
    top of the snapshot's configuration. The leader then retries.
    """
    meta = snapshot.meta
    assert state.role is RaftRole.FOLLOWER
    if meta.index <= state.log.committed or state.log.applied < state.log.applying:
        return False
    configuration = from_conf_state(meta.conf)
    if state.id not in configuration.all_members():
        return False
    if state.log.matches(meta.term, meta.index):
        # The log already has these entries; only the commit index may be new.
        state.log.commit_to(meta.index)
        return False
    state.log.restore(snapshot)
    state.switch_to_config(configuration)
    return True

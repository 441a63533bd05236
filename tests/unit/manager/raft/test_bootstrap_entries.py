"""The start of a new cluster."""

from __future__ import annotations

from manager.raft.bootstrap import build_bootstrap_entries
from manager.raft.core.messages import (
    ConfChange,
    ConfChangeKind,
    ConfChangeSingle,
    decode_conf_change,
)
from manager.raft.core.status import RaftRole
from manager.raft.core.storage import MemoryLog
from tests.fakes.raft_members import RaftGroup, SingleMember


def test_first_voters_learn_the_configuration_by_applying_their_entries() -> None:
    """No member campaigns before that."""
    hard_state, entries = build_bootstrap_entries({2: b"b", 1: b"a"})
    lone = SingleMember(MemoryLog(hard_state, entries=entries))

    lone.raft.campaign()
    role_before = lone.status().soft_state.role
    ready = lone.raft.ready()
    for entry in ready.committed:
        lone.raft.apply_conf_change(decode_conf_change(entry.data))
    lone.raft.advance()
    lone.raft.campaign()

    assert [decode_conf_change(entry.data).context for entry in entries] == [b"a", b"b"]
    assert lone.status().conf.voters == (1, 2)
    assert (role_before, lone.status().soft_state.role) == (RaftRole.FOLLOWER, RaftRole.CANDIDATE)
    assert lone.status().hard_state.term == 2


def test_member_that_joins_later_gets_the_first_entries() -> None:
    """It learns the configuration from the log, without a snapshot."""
    cluster = RaftGroup(voters=0)
    hard_state, entries = build_bootstrap_entries({1: b""})
    cluster.add(1, MemoryLog(hard_state, entries=entries))
    cluster.settle()
    cluster.elect(1)
    cluster.add(2)

    cluster[1].propose_conf_change(ConfChange((ConfChangeSingle(ConfChangeKind.ADD_VOTER, 2),)))
    cluster.settle()

    assert cluster[2].status().conf.voters == (1, 2)
    assert cluster.logs[2].snapshot().meta.index == 0

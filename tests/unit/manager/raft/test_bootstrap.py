"""Bootstrap a log: as the first member, from a snapshot, or by forcing a new cluster."""

from __future__ import annotations

import pytest

from manager.raft.bootstrap import bootstrap_cluster, bootstrap_from_snapshot, force_new_cluster
from manager.raft.core.messages import EntryKind, HardState, decode_conf_change
from manager.raft.members import decode_members
from skep.api.errors import Conflict
from tests.fakes.raft_exchange import member_address, raft_network
from tests.fakes.raft_log import FakeLog


async def test_first_member_is_the_only_voter() -> None:
    log = FakeLog(7)

    await bootstrap_cluster(log, log.stored(), member_address(7))

    (entry,) = log.entries
    assert EntryKind.CONF_CHANGE is entry.kind
    assert {7: member_address(7)} == decode_members(decode_conf_change(entry.data).context)
    assert log.hard_state.commit == 1


async def test_bootstrap_from_a_snapshot_continues_at_its_index() -> None:
    log = FakeLog(7)

    await bootstrap_from_snapshot(log, log.stored(), member_address(7), [b"one", b"two"], index=500)

    assert (log.snapshot.meta.index, log.snapshot.chunk_count) == (500, 2)
    assert log.snapshot.meta.conf.voters == (7,)
    assert 500 == log.hard_state.commit == log.start.index


async def test_non_empty_log_cannot_be_bootstrapped() -> None:
    log = FakeLog(7)
    await bootstrap_cluster(log, log.stored(), member_address(7))

    with pytest.raises(Conflict):
        await bootstrap_cluster(log, log.stored(), member_address(7))
    with pytest.raises(Conflict):
        await bootstrap_from_snapshot(log, log.stored(), member_address(7), [], index=5)


async def test_force_new_cluster_keeps_the_whole_log_and_removes_the_others() -> None:
    """Entries that are not known to be committed stay too: they may have been acknowledged."""
    async with raft_network(3) as network:
        await network.stop(1)
        await network.stop(2)
        await network.stop(3)
        log = network.logs[3]
        log.hard_state = HardState(term=log.hard_state.term, vote=log.hard_state.vote, commit=2)
        before = list(log.entries)

        await force_new_cluster(log, log.stored(), member_address(3))
        survivor = await network.start(3)
        await network.leader(3)

        assert before == log.entries[: len(before)]
        assert [member.raft_id for member in survivor.membership.list_local()] == [3]
        assert survivor.membership.removed == {1, 2}


async def test_force_new_cluster_refuses_an_empty_log() -> None:
    log = FakeLog(7)

    with pytest.raises(Conflict, match="never part of a cluster"):
        await force_new_cluster(log, log.stored(), member_address(7))

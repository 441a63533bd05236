"""Raft members in one process: guarantees of proposals, reads, leadership and durability."""

from __future__ import annotations

import asyncio

import msgspec
import pytest

from manager.raft.core.errors import ProposalTooLarge
from manager.raft.core.messages import Message, MessageKind
from manager.raft.proposals import NotDone, NotLeader, OutcomeUnknown
from manager.raft.settings import ConsensusSettings
from manager.raft.storage.interface import LogFailed
from skep.api.swarm_errors import NoLeader
from tests.consensus.registers import Command
from tests.fakes.raft_exchange import RaftNetwork, raft_network

FREQUENT_SNAPSHOTS = ConsensusSettings(snapshot_entries=10, trailing_entries=2)


def command(value: int) -> bytes:
    return msgspec.msgpack.encode(Command("a", value))


async def wait_for_outcome(network: RaftNetwork, task: asyncio.Task[int]) -> int:
    """Advance the clock until a proposal has finished; return its index or raise."""
    await network.until(task.done, "the proposal to end")
    return await task


async def test_proposal_is_applied_locally_when_it_returns() -> None:
    async with raft_network(3) as network:
        leader = network.members[1]

        index = await wait_for_outcome(network, asyncio.create_task(leader.propose(command(7))))

        assert index == leader.status().applied_index
        assert network.registers[1].values["a"] == 7


async def test_follower_refuses_proposals_and_knows_the_leader() -> None:
    async with raft_network(3) as network:
        with pytest.raises(NotLeader):
            await network.members[2].propose(command(1))

        assert network.members[2].leader_address == "host1:2377"


async def test_oversized_command_is_refused_immediately() -> None:
    async with raft_network(1) as network:
        with pytest.raises(ProposalTooLarge):
            await network.members[1].propose(bytes(2 << 20))


async def test_nothing_is_acknowledged_before_it_is_durable() -> None:
    """Followers' acknowledgements, votes and the client's answer all wait for the disk."""
    async with raft_network(3) as network:
        for raft_id in (1, 2, 3):
            network.logs[raft_id].hold()
        network.sent.clear()
        proposal = asyncio.create_task(network.members[1].propose(command(7)))
        for _ in range(300):
            await asyncio.sleep(0)

        index = network.members[1].status().last_index
        assert any(index in [entry.index for entry in message.entries] for message in network.sent)
        assert not any(acknowledges(message, index) for message in network.sent)
        network.logs[2].release()
        await network.until(
            lambda: any(acknowledges(message, index) for message in network.sent), "a copy"
        )
        assert not proposal.done(), "one copy is no quorum"
        network.logs[3].release()
        network.logs[1].release()
        await wait_for_outcome(network, proposal)


def acknowledges(message: Message, index: int) -> bool:
    """Return whether a message acknowledges the entry at an index."""
    return message.kind is MessageKind.APPEND_REPLY and message.index >= index


async def test_quorum_without_the_leaders_own_disk_commits() -> None:
    """Raft thesis 10.2.1: copies at a majority are enough, wherever they are."""
    async with raft_network(3) as network:
        network.logs[1].hold()
        proposal = asyncio.create_task(network.members[1].propose(command(7)))

        # It is applied here only once it is stored here, too.
        await network.until(
            lambda: network.registers[2].values.get("a") == 7, "a follower to apply it"
        )
        assert not proposal.done()
        network.logs[1].release()
        await wait_for_outcome(network, proposal)


async def test_follower_applies_a_single_entry_after_its_next_write() -> None:
    async with raft_network(3) as network:
        leader, follower = network.members[1], network.members[2]
        receive = follower.inbound.receive
        follower.inbound.receive = lambda sender, sent: sent[0].entries and receive(sender, sent)
        index = await wait_for_outcome(network, asyncio.create_task(leader.propose(command(7))))
        await network.until(lambda: follower.status().last_index == index, "it to have the entry")
        network.logs[2].hold()

        await wait_for_outcome(network, asyncio.create_task(leader.propose(command(8))))
        status = follower.status()
        network.logs[2].release()

        assert (status.commit_index, status.applied_index) == (index, index - 1)
        await network.until(lambda: network.registers[2].values.get("a") == 7, "it to apply")


async def test_failed_write_stops_the_member() -> None:
    async with raft_network(3) as network:
        network.logs[1].fails = True
        proposal = asyncio.create_task(network.members[1].propose(command(7)))
        await network.until(lambda: network.failure(1) is not None, "the member to end")

        assert isinstance(network.failure(1), LogFailed)
        with pytest.raises(OutcomeUnknown):
            await proposal


async def test_failing_state_machine_stops_the_member() -> None:
    async with raft_network(1) as network:
        proposal = asyncio.create_task(network.members[1].propose(b"no command"))
        await network.until(lambda: network.failure(1) is not None, "the member to end")

        assert isinstance(network.failure(1), msgspec.DecodeError)
        with pytest.raises(OutcomeUnknown):
            await proposal


async def test_proposal_superseded_by_a_new_leader_fails_as_not_done() -> None:
    async with raft_network(3) as network:
        network.isolated = {1}
        proposal = asyncio.create_task(network.members[1].propose(command(7)))
        await asyncio.sleep(0)
        leader = await network.leader(2, 3)
        await wait_for_outcome(network, asyncio.create_task(leader.propose(command(8))))
        network.isolated = set()

        with pytest.raises(NotDone):
            await wait_for_outcome(network, proposal)
        await network.until(lambda: network.registers[1].values.get("a") == 8, "it to follow")


async def test_proposal_without_a_quorum_ends_as_unknown() -> None:
    """The entry is in a log, and may still be committed."""
    async with raft_network(3) as network:
        network.isolated = {1}
        started_s = network.clock.now_s()
        proposal = asyncio.create_task(network.members[1].propose(command(7)))

        with pytest.raises(OutcomeUnknown):
            await wait_for_outcome(network, proposal)
        assert network.clock.now_s() - started_s < 6


async def test_proposal_covered_by_a_snapshot_ends_as_unknown_or_not_done() -> None:
    async with raft_network(3, FREQUENT_SNAPSHOTS) as network:
        network.isolated = {1}
        proposal = asyncio.create_task(network.members[1].propose(command(7)))
        await asyncio.sleep(0)
        leader = await network.leader(2, 3)
        for value in range(40):
            await wait_for_outcome(network, asyncio.create_task(leader.propose(command(value))))
        network.isolated = set()

        with pytest.raises((OutcomeUnknown, NotDone)):
            await wait_for_outcome(network, proposal)
        await network.until(lambda: network.registers[1].values.get("a") == 39, "it to catch up")


async def test_many_proposals_share_writes() -> None:
    async with raft_network(3) as network:
        before = len(network.logs[1].batches)
        proposals = [
            asyncio.create_task(network.members[1].propose(command(n))) for n in range(200)
        ]
        for proposal in proposals:
            await wait_for_outcome(network, proposal)

        assert len(network.logs[1].batches) - before < 10


async def test_read_on_any_member_sees_acknowledged_writes() -> None:
    async with raft_network(3) as network:
        await wait_for_outcome(network, asyncio.create_task(network.members[1].propose(command(7))))
        for raft_id in (1, 2, 3):
            reading = asyncio.create_task(network.members[raft_id].read_barrier())
            await network.until(reading.done, "the read")

            assert network.registers[raft_id].values["a"] == 7


async def test_read_without_a_leader_fails() -> None:
    settings = ConsensusSettings(read_timeout_s=0.05)
    async with raft_network(3, settings) as network:
        network.isolated = {1, 2, 3}
        await network.until(lambda: network.members[2].leader_address is None, "no leader")

        with pytest.raises(NoLeader):
            await network.members[2].read_barrier()


async def test_read_at_a_removed_member_fails_for_lack_of_a_leader() -> None:
    async with raft_network(3, ConsensusSettings(read_timeout_s=0.01)) as network:
        network.isolated = {3}
        network.members[3].on_removed()

        with pytest.raises(NoLeader):
            await network.members[3].read_barrier()


async def test_leadership_is_transferred() -> None:
    async with raft_network(3) as network:
        transfer = asyncio.create_task(network.members[1].membership.transfer_leadership())
        await network.until(transfer.done, "the transfer")
        await transfer

        await network.leader(2, 3)
        assert not network.members[1].is_leader


async def test_member_restarts_from_its_snapshot_and_later_entries() -> None:
    async with raft_network(1, FREQUENT_SNAPSHOTS) as network:
        for value in range(35):
            await wait_for_outcome(
                network, asyncio.create_task(network.members[1].propose(command(value)))
            )
        await network.until(lambda: network.logs[1].start.index > 0, "the log to be compacted")
        await network.stop(1)

        await network.start(1)
        await network.leader()

        assert network.registers[1].values["a"] == 34


async def test_restarted_member_knows_the_size_of_its_snapshot() -> None:
    """The size decides when a large snapshot is replaced, and how much log is kept."""
    async with raft_network(1) as network:
        member = network.members[1]
        await wait_for_outcome(network, asyncio.create_task(member.propose(command(1))))
        await member.take_snapshot()
        await network.stop(1)

        restarted = await network.start(1)

        assert restarted._snapshots._size_bytes == member._snapshots._size_bytes > 0


async def test_restarted_member_remembers_the_committed_membership() -> None:
    """The commit index may be written late, but no later than the entries that depend on it."""
    async with raft_network(3) as network:
        await wait_for_outcome(network, asyncio.create_task(network.members[1].propose(command(7))))
        await network.stop(1)

        restarted = await network.start(1)

        assert not restarted.is_leader
        await network.until(
            lambda: len(restarted.membership.list_local()) == 3, "it to apply its log"
        )
        assert set(restarted.status().raft.conf.voters) == {1, 2, 3}


async def test_watchers_are_notified_of_lost_leadership() -> None:
    async with raft_network(3) as network:
        leader_states = network.members[1].watch_leader()
        before = await anext(leader_states)
        leader_lost = asyncio.create_task(network.members[2].wait_leader_lost("host1:2377"))
        network.isolated = {1}

        await network.until(
            lambda: not network.members[1].is_leader, "the leader to miss its quorum"
        )
        assert before.is_ready_leader
        assert not (await anext(leader_states)).is_ready_leader
        await network.until(leader_lost.done, "a follower to notice")


async def test_clock_that_jumps_causes_no_election() -> None:
    """As after a stop of the whole machine: one tick passes, whatever the clock says."""
    async with raft_network(3) as network:
        before = network.members[1].status().term
        for _ in range(5):
            network.clock.advance(3600)
            await wait_for_outcome(
                network, asyncio.create_task(network.members[1].propose(command(7)))
            )

        assert before == network.members[1].status().term
        assert network.members[1].is_leader


async def test_new_leader_waits_for_contact_before_it_reports_quorum_loss() -> None:
    async with raft_network(3) as network:
        network.isolated = {1}
        leader = await network.leader(2, 3)
        network.isolated = set()
        removing = asyncio.create_task(leader.membership.remove(1))

        await network.until(removing.done, "the removal")
        await removing


async def test_removed_member_is_notified() -> None:
    async with raft_network(3) as network:
        removing = asyncio.create_task(network.members[1].membership.remove(3))
        await network.until(removing.done, "the removal")
        await removing

        await network.until(network.members[3].removed.is_set, "the member to be notified")


async def test_removed_members_do_not_form_a_quorum() -> None:
    """A new cluster was forced without them, and they restart together."""
    async with raft_network(3) as network:
        for raft_id in (2, 3):
            network.members[raft_id].on_removed()

        proposal = asyncio.create_task(network.members[1].propose(command(1)))

        with pytest.raises(OutcomeUnknown):
            await wait_for_outcome(network, proposal)

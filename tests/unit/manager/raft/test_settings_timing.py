"""Running members follow the spec's ticks and their links, and count arriving bytes as contact."""

from __future__ import annotations

import asyncio
import itertools
from collections.abc import Callable

import msgspec
import pytest

from manager.raft.core.messages import NONE, MessageKind
from manager.raft.member_status import LinkHistory
from manager.raft.settings import ConsensusSettings, compute_timing
from manager.raft.transport.interface import LinkSample
from tests.consensus.registers import Command
from tests.fakes.raft_exchange import RaftNetwork, member_address, raft_network


async def advance(network: RaftNetwork, duration_s: float) -> None:
    end_s = network.clock.now_s() + duration_s
    await network.until(lambda: network.clock.now_s() >= end_s, "the time to pass")


@pytest.mark.parametrize(
    ("spec_ticks", "round_trip_s", "expected"),
    [
        ((10, 1), 0.04, (14, 2)),
        ((100, 5), 0.04, (140, 10)),
        ((10, 1), 0.151, (30, 2)),
        ((100, 1), 0.151, (140, 2)),
        ((10, 1), 60, (200, 2)),
    ],
)
def test_time_out_is_the_longer_of_the_setting_and_ten_round_trips(
    spec_ticks: tuple[int, int], round_trip_s: float, expected: tuple[int, int]
) -> None:
    timing = compute_timing(ConsensusSettings(), *spec_ticks, round_trips_s=[0.001, round_trip_s])

    assert (timing.election_ticks, timing.heartbeat_ticks) == expected


@pytest.mark.parametrize(("election_tick", "round_trip_s"), [(50, 0), (10, 0.35)])
async def test_longer_time_out_rides_out_broken_connections_but_not_a_lasting_cut(
    election_tick: int, round_trip_s: float
) -> None:
    async with raft_network(3) as network:
        network.link = LinkSample(round_trip_s)
        for member in network.members.values():
            member.set_ticks(election_tick=election_tick, heartbeat_tick=1)
        await advance(network, 0.5)
        network.isolated = {1}
        for member in (2, 3):
            network.members[member].on_unreachable(1)

        await advance(network, 3)
        assert [member.leader_id for member in network.members.values()] == [1, 1, 1]

        await network.leader(2, 3)


async def test_heartbeat_tick_spaces_the_heartbeats() -> None:
    async with raft_network(2) as network:
        for member in network.members.values():
            member.set_ticks(election_tick=50, heartbeat_tick=10)
        network.sent.clear()

        await advance(network, 5)

        assert sum(sent.kind is MessageKind.HEARTBEAT for sent in network.sent) in {4, 5}


@pytest.mark.parametrize(
    ("count_unread_bytes", "leader"), [(itertools.count(1).__next__, 1), (lambda: 500, NONE)]
)
async def test_part_of_a_message_is_contact_only_while_it_grows(
    count_unread_bytes: Callable[[], int], leader: int
) -> None:
    async with raft_network(2) as network:
        first, second = network.members.values()
        network.isolated = {1}

        with (
            first.inbound.watch_stream(2, count_unread_bytes),
            second.inbound.watch_stream(1, count_unread_bytes),
        ):
            await advance(network, 5)

        assert (first.leader_id, second.leader_id) == (leader, leader)


async def test_wall_clock_jumps_cause_no_election(monkeypatch: pytest.MonkeyPatch) -> None:
    async with raft_network(3) as network:
        term = network.members[1].status().term
        jumps_ns = itertools.cycle([0, 4 * 10**18])
        monkeypatch.setattr(network.clock, "now_ns", jumps_ns.__next__)
        monkeypatch.setattr("time.time", lambda: next(jumps_ns) / 1e9)

        await advance(network, 5)

        assert (network.members[1].is_leader, network.members[1].status().term) == (True, term)


async def test_learner_that_lacks_a_few_large_entries_is_not_promoted() -> None:
    """As a voter, it would stop all writes until it has received them."""
    async with raft_network(1) as network:
        leader = network.members[1]
        for _ in range(4):
            data = msgspec.msgpack.encode(Command("a" * 1_000_000, 1))
            await network.until(asyncio.create_task(leader.propose(data)).done, "a write")
        learner = await network.start(2)
        receive = learner.inbound.receive
        learner.inbound.receive = lambda sender, messages: receive(
            sender, [m for m in messages if not m.entries and m.index < 2]
        )
        adding = asyncio.create_task(leader.membership.add(2, member_address(2)))

        await advance(network, 2)

        await adding
        assert leader.status().raft.conf.learners == (2,)


async def test_only_a_loss_of_leadership_without_a_transfer_is_remembered() -> None:
    async with raft_network(3) as network:
        transfer = asyncio.create_task(network.members[1].membership.transfer_leadership())
        await network.until(transfer.done, "the transfer")
        second = await network.leader(2, 3)
        network.isolated = {second.status().raft_id}
        await network.until(lambda: not second.is_leader, "the deposition")

        assert len(network.members[1].status().deposition_ages_s) == 0
        assert len(second.status().deposition_ages_s) == 1


def test_link_is_saturated_after_a_lasting_backlog_and_recovers() -> None:
    history, saturated = LinkHistory(), []

    for now_s, has_backlog in [
        (0, True),
        (1, False),
        (2, True),
        (4, True),
        (5, False),
        (15, False),
    ]:
        history.record_links({2: LinkSample(0.1, has_backlog)}, now_s)
        saturated.append(history.list_saturated_peers())

    assert saturated == [(), (), (), (2,), (2,), ()]

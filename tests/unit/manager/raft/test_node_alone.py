"""A leader without peers ticks rarely, but misses neither a hung disk nor a new member."""

from __future__ import annotations

import asyncio

from manager.raft.core.messages import MessageKind
from tests.fakes.raft_exchange import RaftNetwork, member_address, raft_network


async def pass_time(network: RaftNetwork, seconds: float) -> None:
    for _ in range(round(seconds / network.settings.tick_s)):
        network.clock.advance(network.settings.tick_s)
        for _ in range(30):
            await asyncio.sleep(0)


async def test_idle_leader_sleeps_once_a_second(monkeypatch) -> None:
    async with raft_network(1) as network:
        await pass_time(network, 1)
        sleeps, sleep = [], network.clock.sleep
        monkeypatch.setattr(network.clock, "sleep", lambda s: sleeps.append(s) or sleep(s))

        await pass_time(network, 10)

        assert len(sleeps) == 10


async def test_idle_leader_finds_its_hung_disk_within_ten_seconds() -> None:
    async with raft_network(1) as network:
        await pass_time(network, 3)
        network.logs[1].hold()

        await pass_time(network, 7.9)
        assert not network.members[1].status().is_disk_hung
        await pass_time(network, 2.1)
        assert network.members[1].status().is_disk_hung

        network.logs[1].release()


async def test_new_member_gets_heartbeats_at_once() -> None:
    async with raft_network(1) as network:
        await pass_time(network, 2 - network.clock.now_s() % 1)  # a long tick has just begun

        await network.members[1].membership.add(2, member_address(2))
        await pass_time(network, 0.25)

        assert MessageKind.HEARTBEAT in {message.kind for message in network.sent}

"""Linearizable reads: shared ReadIndex rounds, no stale responses, failure without a leader."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from typing import Any

import pytest

from manager.raft.barriers import ReadBarriers
from manager.raft.core.errors import ProposalDropped
from manager.raft.core.ready import ReadState
from skep.api.errors import Overloaded
from skep.api.swarm_errors import NoLeader


class ReadIndexStub:
    """Records ReadIndex requests; drops them while there is no leader."""

    def __init__(self) -> None:
        self.requests: list[bytes] = []
        self.has_leader = True
        self.barriers = ReadBarriers(
            self.request_read_index, prefix=b"mark", retry_s=1, timeout_s=0.2
        )

    def request_read_index(self, context: bytes) -> None:
        if not self.has_leader:
            raise ProposalDropped("no leader is known")
        self.requests.append(context)

    def respond(self, index: int, position: int = -1) -> None:
        self.barriers.on_read_states([ReadState(index=index, context=self.requests[position])], 0)

    async def readers(self, count: int) -> Sequence[asyncio.Task[None]]:
        """Start readers, and return them once they wait."""
        tasks = [asyncio.create_task(self.barriers.wait(0)) for _ in range(count)]
        await asyncio.sleep(0)
        return tasks


@pytest.fixture
async def leader() -> ReadIndexStub:
    """Return a stub of the leader."""
    return ReadIndexStub()


async def test_readers_share_a_round_but_never_join_one_in_flight(leader: ReadIndexStub) -> None:
    (first,) = await leader.readers(1)
    later = await leader.readers(5)
    assert len(leader.requests) == 1

    leader.respond(0)
    await first
    assert len(leader.requests) == 2
    assert not any(reader.done() for reader in later)
    leader.respond(0)
    await asyncio.gather(*later)


async def test_reader_waits_until_the_index_is_applied(leader: ReadIndexStub) -> None:
    (reader,) = await leader.readers(1)
    leader.respond(7)
    leader.barriers.on_applied(6)
    await asyncio.sleep(0)
    assert not reader.done()

    leader.barriers.on_applied(7)
    await reader


async def test_responses_to_other_requests_are_ignored(leader: ReadIndexStub) -> None:
    """Such as a response to an earlier process."""
    (reader,) = await leader.readers(1)
    leader.barriers.on_read_states([ReadState(index=0, context=b"other")], 0)
    await asyncio.sleep(0)
    assert not reader.done()

    leader.respond(0)
    await reader


async def test_late_response_confirms_only_the_readers_of_its_round(leader: ReadIndexStub) -> None:
    (early,) = await leader.readers(1)
    (late,) = await leader.readers(1)
    leader.barriers.tick(2)

    leader.respond(0, position=0)
    await early
    assert not late.done()

    leader.respond(0)
    await late


async def test_request_is_retried_once_there_is_a_leader(leader: ReadIndexStub) -> None:
    leader.has_leader = False
    (reader,) = await leader.readers(1)
    leader.has_leader = True

    leader.barriers.tick(2)
    leader.respond(0)
    await reader


async def test_read_fails_without_a_leader(leader: ReadIndexStub) -> None:
    leader.has_leader = False

    with pytest.raises(NoLeader):
        await leader.barriers.wait(0)


async def test_cancelled_reader_does_not_block_others(leader: ReadIndexStub) -> None:
    first, second = await leader.readers(2)
    first.cancel()
    await asyncio.sleep(0)
    leader.respond(0)
    await asyncio.sleep(0)

    leader.respond(0)
    await second


async def test_reader_of_a_slow_leader_is_told_of_overload_and_not_of_a_missing_leader() -> None:
    barriers = ReadBarriers(
        lambda _: None, prefix=b"p", retry_s=1, timeout_s=0.001, has_leader=lambda: True
    )

    with pytest.raises(Overloaded):
        await barriers.wait(0)


async def test_reader_fails_within_five_seconds_if_the_leader_is_given_up_late(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """With two of five left, the leader first steps down, and then the follower times out."""
    waits_s: list[float] = []

    loop = asyncio.get_running_loop()

    def expire_at_once(delay_s: float, *call: Any) -> asyncio.Handle:
        waits_s.append(delay_s)
        return loop.call_soon(*call)

    monkeypatch.setattr(loop, "call_later", expire_at_once)
    barriers = ReadBarriers(
        lambda _: None, prefix=b"p", retry_s=1, timeout_s=3, has_leader=lambda: sum(waits_s) < 3.2
    )

    with pytest.raises(NoLeader):
        await barriers.wait(0)

    assert sum(waits_s) == 3.5

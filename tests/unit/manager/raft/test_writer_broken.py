"""Mutation tests: the durability checks detect a log writer that breaks one rule."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from typing import Any

import msgspec
import pytest

import manager.raft.node as assembly
from manager.raft.core.messages import HardState, Message
from manager.raft.storage.interface import WriteBatch
from manager.raft.writer import LogWriter, merge_writes
from tests.consensus.registers import Command
from tests.fakes.raft_exchange import RaftNetwork, raft_network


class RespondsBeforeWrite(LogWriter):
    """Acknowledges before anything is written."""

    def put(self, message: Message) -> None:
        self._cache.append(message.entries)
        self._respond(message)
        super().put(msgspec.structs.replace(message, responses=()))

    async def _write(self, messages: Sequence[Message]) -> None:
        await self._storage.write(WriteBatch(merge_writes(messages)[1], self._latest_hard_state))


class ForgetsTheVote(LogWriter):
    """Does not write a vote."""

    def _needs_write(self, message: Message) -> bool:
        return bool(message.entries or message.snapshot)

    async def _write(self, messages: Sequence[Message]) -> None:
        self._latest_hard_state = HardState(
            term=self._written_hard_state.term, vote=0, commit=self._latest_hard_state.commit
        )
        await super()._write(messages)


class ForgetsTheCommitIndex(LogWriter):
    """Omits from later writes a commit index that caused no write of its own."""

    async def _write(self, messages: Sequence[Message]) -> None:
        with_state = [message for message in messages if message.term]
        commit = with_state[-1].commit if with_state else self._written_hard_state.commit
        self._latest_hard_state = HardState(
            term=self._latest_hard_state.term, vote=self._latest_hard_state.vote, commit=commit
        )
        await super()._write(messages)


async def acknowledged_writes_survive_a_crash(network: RaftNetwork) -> bool:
    """Return whether an acknowledged write survives a crash of all members."""
    for log in network.logs.values():
        log.hold()
    writing = asyncio.create_task(
        network.members[1].propose(msgspec.msgpack.encode(Command("a", 7)))
    )
    for _ in range(300):
        await asyncio.sleep(0)
    was_acknowledged = writing.done()
    for raft_id in (1, 2, 3):
        await network.stop(raft_id)
        network.logs[raft_id].release()
    await asyncio.gather(writing, return_exceptions=True)
    for raft_id in (1, 2, 3):
        await network.start(raft_id)
    await network.leader()
    return not was_acknowledged or network.registers[1].values.get("a") == 7


async def votes_survive_a_crash(network: RaftNetwork) -> bool:
    """Return whether a voter still knows whom it voted for after a restart."""
    network.isolated = {1}
    leader = await network.leader(2, 3)
    term, voter = leader.status().term, 3 if leader is network.members[2] else 2
    await network.stop(voter)
    stored = network.logs[voter].hard_state
    return stored.term == term and stored.vote == leader.status().raft_id


async def memberships_survive_a_crash(network: RaftNetwork) -> bool:
    """Return whether the first member, after a restart, still needs the others' votes."""
    await network.stop(1)
    restarted = await network.start(1)
    for _ in range(300):
        await asyncio.sleep(0)
    return not restarted.is_leader


CHECKS: dict[type[LogWriter], Callable[[RaftNetwork], Any]] = {
    RespondsBeforeWrite: acknowledged_writes_survive_a_crash,
    ForgetsTheVote: votes_survive_a_crash,
    ForgetsTheCommitIndex: memberships_survive_a_crash,
}


@pytest.mark.parametrize("writer", [LogWriter, *CHECKS])
async def test_checks_fail_for_broken_writers_and_pass_for_the_real_one(
    writer: type[LogWriter], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(assembly, "LogWriter", writer)
    checks = CHECKS.values() if writer is LogWriter else [CHECKS[writer]]
    for check in checks:
        async with raft_network(3) as network:
            assert (writer is LogWriter) == await check(network), check.__name__

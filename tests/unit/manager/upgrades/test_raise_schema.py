"""The leader raises the schema when the last manager is new, and not before."""

from __future__ import annotations

import asyncio
from contextlib import suppress

import pytest

from manager.raft.member_status import RaftMemberStatus
from manager.state.core import command
from manager.state.replicated_store import ReplicatedStore
from manager.upgrades.raise_schema import SchemaLoop
from skep.api.errors import Unavailable
from tests.fakes.clock import FakeClock
from tests.fakes.membership import FakeMembership, member
from tests.fakes.proposer import FakeProposer


class FakeSchemas:
    """Managers by address, each with the schema that it reads; None is unreachable."""

    def __init__(self, **schemas: int | None) -> None:
        self.schemas = schemas
        self.queried = asyncio.Event()

    def local_status(self) -> RaftMemberStatus:
        return self._status(1, 2)

    async def remote_status(self, address: str) -> RaftMemberStatus:
        self.queried.set()
        schema = self.schemas[address]
        if schema is None:
            raise Unavailable("away")
        return self._status(9, schema)

    @staticmethod
    def _status(raft_id: int, schema: int) -> RaftMemberStatus:
        return RaftMemberStatus(
            node_id="m", raft_id=raft_id, term=1, leader=1, commit_index=1, applied_index=1,
            version="1", schema=schema,
        )  # fmt: skip


@pytest.mark.parametrize("behind", [1, None])
async def test_schema_is_raised_only_after_the_last_manager_is_upgraded(
    behind: int | None, monkeypatch: pytest.MonkeyPatch
) -> None:
    """An unreachable manager may run an old release."""
    monkeypatch.setattr(command, "SCHEMA", 2)
    store, clock = ReplicatedStore(lambda: 1), FakeClock()
    schemas_by_manager = FakeSchemas(b=2, c=behind)
    members = FakeMembership([member(n, f"m{n}", address=a) for n, a in enumerate("abc", 1)])
    running = [
        asyncio.create_task(store.run(FakeProposer(store.apply))),
        asyncio.create_task(SchemaLoop(store, members, schemas_by_manager, clock, newest=2).run()),
    ]
    await schemas_by_manager.queried.wait()
    await asyncio.sleep(0)
    before = store.view().schema

    schemas_by_manager.schemas["c"] = 2
    while store.view().schema == 1:
        clock.advance(2)
        await asyncio.sleep(0)

    assert (before, store.view().schema) == (1, 2)
    for task in running:
        task.cancel()
        with suppress(asyncio.CancelledError):
            await task

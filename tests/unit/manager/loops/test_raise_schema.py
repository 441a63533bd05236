"""The leader raises the schema when the last manager is new, and not before."""

from __future__ import annotations

import asyncio
from contextlib import suppress

import pytest

from api.errors import Unavailable
from manager.core.store import command
from manager.loops.raise_schema import SchemaLoop
from manager.ports.manager_status import LocalStatus
from manager.store.replicated_store import ReplicatedStore
from tests.fakes.clock import FakeClock
from tests.fakes.membership import FakeMembership, member
from tests.fakes.proposer import FakeProposer


class Versions:
    """Managers by address, each with the schema that it reads; None does not answer."""

    def __init__(self, **schemas: int | None) -> None:
        self.schemas = schemas
        self.asked = asyncio.Event()

    def local_status(self) -> LocalStatus:
        return self._status(1, 2)

    async def remote_status(self, address: str) -> LocalStatus:
        self.asked.set()
        schema = self.schemas[address]
        if schema is None:
            raise Unavailable("away")
        return self._status(9, schema)

    @staticmethod
    def _status(raft_id: int, schema: int) -> LocalStatus:
        return LocalStatus(
            node_id="m", raft_id=raft_id, term=1, leader=1, commit_index=1, applied_index=1,
            version="1", schema=schema,
        )  # fmt: skip


@pytest.mark.parametrize("behind", [1, None])
async def test_it_waits_for_the_last_manager(
    behind: int | None, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A manager that does not answer may be an old one."""
    monkeypatch.setattr(command, "SCHEMA", 2)
    store, clock = ReplicatedStore(lambda: 1), FakeClock()
    versions = Versions(b=2, c=behind)
    members = FakeMembership([member(n, f"m{n}", address=a) for n, a in enumerate("abc", 1)])
    running = [
        asyncio.create_task(store.run(FakeProposer(store.apply))),
        asyncio.create_task(SchemaLoop(store, members, versions, clock, newest=2).run()),
    ]
    await versions.asked.wait()
    await asyncio.sleep(0)
    before = store.view().schema

    versions.schemas["c"] = 2
    while store.view().schema == 1:
        clock.advance(2)
        await asyncio.sleep(0)

    assert (1, 2) == (before, store.view().schema)
    for each in running:
        each.cancel()
        with suppress(asyncio.CancelledError):
            await each

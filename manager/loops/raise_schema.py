"""Raise the schema of the replicated state once all managers can read the next one.

So managers can be upgraded one at a time, and downgraded again until the last one is upgraded.
"""

from __future__ import annotations

import asyncio
from functools import partial

import structlog

from api.errors import Unavailable
from manager.core.member import RaftMember
from manager.core.store.migrate import SCHEMA
from manager.core.store.transaction import Transaction
from manager.ports.manager_status import StatusSource
from manager.ports.members import RaftMembers
from manager.store.replicated_store import ReplicatedStore
from process.clock import Clock

log = structlog.get_logger(__name__)

_POLL_S = 2.0


class SchemaLoop:
    """Runs while this manager leads; does nothing if the schema is the newest one."""

    def __init__(
        self,
        store: ReplicatedStore,
        members: RaftMembers,
        statuses: StatusSource,
        clock: Clock,
        newest: int = SCHEMA,
    ) -> None:
        self._store = store
        self._members = members
        self._statuses = statuses
        self._clock = clock
        self._newest = newest
        self._waits_for: tuple[str, ...] = ()

    async def run(self) -> None:
        """Raise the schema when all managers are ready, until cancelled."""
        while (written := self._store.view().schema) < self._newest:
            readable = await self._common_schema(written)
            if readable > written:
                await self._store.update(partial(Transaction.raise_schema, schema=readable))
                log.info("schema.raised", before=written, now=readable)
            else:
                await self._clock.sleep(_POLL_S)
        await asyncio.Event().wait()

    async def _common_schema(self, written: int) -> int:
        """Return the newest schema that all managers are known to read."""
        members = self._members.list_local()
        schemas = await asyncio.gather(*(self._query_schema(member, written) for member in members))
        behind = tuple(
            member.node_id
            for member, schema in zip(members, schemas, strict=True)
            if schema < self._newest
        )
        if behind != self._waits_for:
            self._waits_for = behind
            log.info("schema.waits", written=written, newest=self._newest, managers=behind)
        return min((*schemas, self._newest))

    async def _query_schema(self, member: RaftMember, written: int) -> int:
        """Return the newest schema that a manager reads; the current one if it is unreachable."""
        own = self._statuses.local_status()
        if member.raft_id == own.raft_id:
            return own.schema
        try:
            return (await self._statuses.remote_status(member.address)).schema
        except Unavailable:
            return written

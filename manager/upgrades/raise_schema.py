"""Raise the store's schema version once all managers support a newer version.

This allows rolling upgrades of managers, and downgrades until the last manager is upgraded.
"""

from __future__ import annotations

import asyncio
from functools import partial

import structlog

from manager.raft.core.managers import RaftMember
from manager.raft.member_status import StatusSource
from manager.raft.members import RaftMembers
from manager.state.core.migrate import SCHEMA
from manager.state.queries.compatibility import raise_schema_and_keep_level
from manager.state.replicated_store import ReplicatedStore
from skep.api.errors import Unavailable
from skep.process.clock import Clock

log = structlog.get_logger(__name__)

_POLL_S = 2.0


class SchemaLoop:
    """Runs on the leader; idle once the store has the newest schema version."""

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
        self._newest_schema = newest
        self._outdated_managers: tuple[str, ...] = ()

    async def run(self) -> None:
        """Raise the schema when all managers are ready, until cancelled."""
        while (current := self._store.view().schema) < self._newest_schema:
            common_schema = await self._find_common_schema(current)
            if common_schema > current:
                await self._store.update(partial(raise_schema_and_keep_level, schema=common_schema))
                log.info("schema.raised", before=current, now=common_schema)
            else:
                await self._clock.sleep(_POLL_S)
        await asyncio.Event().wait()

    async def _find_common_schema(self, current: int) -> int:
        """Return the newest schema version that all managers are known to support."""
        members = self._members.list_local()
        schemas = await asyncio.gather(*(self._query_schema(member, current) for member in members))
        outdated = tuple(
            member.node_id
            for member, schema in zip(members, schemas, strict=True)
            if schema < self._newest_schema
        )
        if outdated != self._outdated_managers:
            self._outdated_managers = outdated
            log.info("schema.waits", written=current, newest=self._newest_schema, managers=outdated)
        return min((*schemas, self._newest_schema))

    async def _query_schema(self, member: RaftMember, current: int) -> int:
        """Return the newest schema that a manager supports; `current` if it is unreachable."""
        local = self._statuses.local_status()
        if member.raft_id == local.raft_id:
            return local.schema
        try:
            return (await self._statuses.remote_status(member.address)).schema
        except Unavailable:
            return current

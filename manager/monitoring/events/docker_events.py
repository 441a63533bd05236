"""Stream swarm events (`docker events`) from this manager's replica of the store."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import suppress
from itertools import chain
from typing import Any

import msgspec
from msgspec.structs import replace

from manager.monitoring.events.core.changes import to_object_events
from manager.reporting.object_events import ObjectEvent
from manager.routing.env import ManagerEnv
from manager.state.core.apply import StoreEvent
from manager.state.core.errors import LaggedBehind
from manager.state.core.tables import (
    ACCESS_SETTINGS,
    CLUSTERS,
    CONFIGS,
    NETWORKS,
    NODES,
    ROLLOUTS,
    SECRETS,
    SERVICES,
    SIGNING_KEYS,
    STACK_REVISIONS,
    SYNC_PROBLEMS,
    USERS,
)
from manager.state.core.watch import WatchFilter
from manager.state.objects.owners import get_owner
from skep.api.errors import Unavailable

EVENT_TABLES = (
    ACCESS_SETTINGS,
    CLUSTERS,
    NODES,
    SERVICES,
    ROLLOUTS,
    NETWORKS,
    SECRETS,
    CONFIGS,
    SIGNING_KEYS,
    STACK_REVISIONS,
    SYNC_PROBLEMS,
    USERS,
)
# Minimum interval between two writes to the client; events within it are batched.
_BATCH_DELAY_S = 0.02


async def stream_events(env: ManagerEnv, since_ns: int | None = None) -> AsyncIterator[bytes]:
    """Yield the events since a time, or now, as JSON lines. The stream ends if the reader lags.

    An empty first line signals that this manager has caught up with the cluster: from then
    on, no event is missed. The first event after an idle period is sent immediately.
    """
    filters: list[WatchFilter[Any]] = [WatchFilter(table) for table in EVENT_TABLES]
    started_ns = env.clock.now_ns() if since_ns is None else since_ns
    version = None if since_ns is None else env.store.history_start
    with suppress(LaggedBehind), env.store.watch(*filters, since=version) as changes:
        await _catch_up(env)
        # The history has older events, and so have the entries that a restarted manager applies.
        backlog = [event for events in iter(changes.poll, []) for event in events]
        yield b"\n" + _encode(env, [e for e in backlog if e.time_ns >= started_ns])
        while True:
            batch = await anext(changes)
            while pending := changes.poll():
                batch += pending
            yield _encode(env, batch)
            await env.clock.sleep(_BATCH_DELAY_S)


async def _catch_up(env: ManagerEnv) -> None:
    """Wait until this manager has applied all committed entries; retry until there is a leader."""
    while True:
        with suppress(Unavailable):
            await env.leadership.read_barrier()
            return
        await env.clock.sleep(_BATCH_DELAY_S)


def _encode(env: ManagerEnv, events: list[StoreEvent]) -> bytes:
    api_events = chain.from_iterable(_to_api_events(env, event) for event in events)
    return b"".join(msgspec.json.encode(event) + b"\n" for event in api_events)


def _to_api_events(env: ManagerEnv, event: StoreEvent) -> list[ObjectEvent]:
    is_rollout = event.kind == ROLLOUTS.kind
    subject = env.store.view().services.get(event.object.id) if is_rollout else event.object
    events = filter(None, to_object_events(event, subject))
    return [replace(object_event, Owner=get_owner(subject)) for object_event in events]

"""Adjust the stored times to a step of the cluster time."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from functools import partial
from typing import Any

from msgspec.structs import replace

from manager.clock.core.stored_times import TimeKind, map_times
from manager.state.core.entry import Change
from manager.state.core.migrate import BACKDATING_SCHEMA
from manager.state.core.query import View
from manager.state.core.table_types import Table
from manager.state.core.tables import TABLES
from manager.state.core.transaction import Transaction
from manager.state.objects.meta import Meta, StoredObject
from manager.state.objects.task import Task
from manager.state.queries.downtimes import record_downtime
from skep.api.types.deploys.stacks import DeployState
from skep.api.types.services import UpdateState


def has_running_update(view: View) -> bool:
    """Return whether a deploy or an update runs, whose tasks' short waits a step would end."""
    updating = UpdateState.UPDATING, UpdateState.ROLLBACK_STARTED
    return any(
        service.update_status is not None and service.update_status.State in updating
        for service in view.services.scan()
    ) or any(
        not revision.state.is_final and revision.state is not DeployState.PAUSED
        for revision in view.stack_revisions.scan()
    )


def postpone_deadlines(tx: Transaction, step_ns: int) -> None:
    """Keep a step forwards from counting against deploys, watch periods, rollouts and drains.

    Other decisions discount it through the cluster's downtimes.
    """
    record_downtime(tx, step_ns)
    for revision in [*tx.stack_revisions.scan()]:
        if not revision.state.is_final:
            tx.stack_revisions.update(replace(revision, progress_ns=revision.progress_ns + step_ns))
        elif revision.watch is not None and revision.is_watched:
            watch = replace(revision.watch, ends_ns=revision.watch.ends_ns + step_ns)
            tx.stack_revisions.update(replace(revision, watch=watch))
    for rollout in [*tx.rollouts.scan()]:
        if not rollout.is_finished:
            tx.rollouts.update(replace(rollout, since_ns=rollout.since_ns + step_ns))
    for node in [*tx.nodes.scan()]:
        if node.drain is not None and node.drain.state.is_active and node.drain.deadline_ns:
            drain = replace(node.drain, deadline_ns=node.drain.deadline_ns + step_ns)
            tx.nodes.update(replace(node, drain=drain))


def plan_rewind(view: View, now_ns: int) -> list[Change[None]]:
    """Return changes that move all events after `now_ns` to just before it, in the same order.

    An object's deadlines keep their distance from its last event.
    """
    found = sorted(_find_future_events(view, now_ns), key=lambda one: min(one[2]))
    times_ns = sorted({time_ns for _, _, events_ns in found for time_ns in events_ns})
    new_times_ns = {old: now_ns - len(times_ns) + rank for rank, old in enumerate(times_ns)}
    return [
        partial(_rewind, table, object_id, new_times_ns, now_ns, max(events_ns) - now_ns)
        for table, object_id, events_ns in found
    ]


def _find_future_events(view: View, now_ns: int) -> Iterator[tuple[Table[Any], str, list[int]]]:
    events_ns: list[int] = []

    def collect(kind: TimeKind, time_ns: int) -> int:
        if kind is TimeKind.EVENT and time_ns > now_ns:
            events_ns.append(time_ns)
        return time_ns

    for table in TABLES.values():
        for item in view.rows(table).scan():
            if isinstance(item, Task) and _get_last_event_ns(item) <= now_ns:
                continue  # a shortcut, since most objects are tasks
            if view.schema < BACKDATING_SCHEMA:  # the creation time cannot change yet
                map_times(replace(item, meta=Meta(updated_ns=item.meta.updated_ns)), collect)
            else:
                map_times(item, collect)
            if events_ns:
                yield table, item.id, [*events_ns]
                events_ns.clear()


def _get_last_event_ns(task: Task) -> int:
    return max(task.meta.created_ns, task.meta.updated_ns, task.running_ns, task.ended_ns)


def _rewind(
    table: Table[Any],
    object_id: str,
    new_times_ns: Mapping[int, int],
    now_ns: int,
    excess_ns: int,
    /,
    tx: Transaction,
) -> None:
    def convert(kind: TimeKind, time_ns: int) -> int:
        if kind is TimeKind.EVENT:
            return new_times_ns.get(time_ns, time_ns)
        return min(time_ns, max(time_ns - excess_ns, now_ns))

    rows = tx.rows(table)
    if (item := rows.get(object_id)) is not None:
        rewound: StoredObject = map_times(item, convert)
        if tx.schema < BACKDATING_SCHEMA:
            rows.update(rewound)
        else:
            rows.backdate(rewound)

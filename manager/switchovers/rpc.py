"""Move the primaries of replication groups off a node that is about to stop its containers."""

from __future__ import annotations

from functools import partial
from typing import Final

from msgspec.structs import replace

from manager.caller import Caller
from manager.feature import on_leader
from manager.loops.term import Term
from manager.orchestrator.groups.core.group import Group, read_group
from manager.orchestrator.groups.core.switchovers import (
    choose_candidate,
    find_open_switchover,
    request_switchover,
)
from manager.state.core.query import View
from manager.state.core.transaction import Transaction
from manager.state.queries.replication import is_group_task
from manager.state.queries.task_state import keeps_running
from protos import calls
from protos.skep.v1.dispatcher_pb2 import SwitchOverRequest

_POLL_INTERVAL_S: Final = 0.1


async def switch_over(term: Term, caller: Caller, request: SwitchOverRequest) -> None:
    """Make one attempt for each primary on the caller's node, and wait for it. Errors: Unavailable.

    A shutdown cannot be refused, so any synced standby will do, whatever the group's state.
    """
    await _wait_for_switchovers(term, caller.node_id)  # the role may be on its way to this node
    await term.store.update(partial(_request_switchovers, caller.node_id))
    await _wait_for_switchovers(term, caller.node_id)


HANDLERS: Final = (on_leader(calls.SWITCH_OVER, switch_over),)


def _list_groups(state: View | Transaction, node_id: str, now_ns: int) -> list[Group]:
    tasks = filter(keeps_running, state.tasks.by(node=node_id))
    ids = sorted({task.service_id for task in tasks if is_group_task(task)})
    services = filter(None, map(state.services.get, ids))
    return [read_group(state, service, now_ns) for service in services]


def _request_switchovers(node_id: str, tx: Transaction) -> None:
    for group in _list_groups(tx, node_id, tx.now_ns):
        slots = {member.slot for member in group.members if member.task.node_id == node_id}
        primary, candidate = group.primary, choose_candidate(group, slots)
        if primary is None or primary.slot not in slots or find_open_switchover(group):
            continue
        if candidate is not None and candidate.slot not in slots:
            record = request_switchover(group, primary, candidate)
            tx.services.update(replace(group.service, group=record))


async def _wait_for_switchovers(term: Term, node_id: str) -> None:
    store, deadline_s = term.store, term.clock.now_s() + calls.SWITCH_OVER.timeout_s
    while term.clock.now_s() < deadline_s:
        term.check_current()
        if not any(map(find_open_switchover, _list_groups(store.view(), node_id, store.now_ns()))):
            return
        await term.clock.sleep(_POLL_INTERVAL_S)

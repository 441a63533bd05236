"""The leader's loop that keeps the tasks with `skep.same-node` on their stack's node."""

from __future__ import annotations

from functools import partial

import structlog

from manager.loops.controller import isolate, wait_for_object
from manager.orchestrator.claims.core.same_node import is_member
from manager.orchestrator.claims.core.split_stacks import list_member_stacks, list_movable_tasks
from manager.orchestrator.core.actions import SetDesiredState
from manager.orchestrator.core.apply_actions import apply_action
from manager.state.core.tables import SERVICES
from manager.state.core.transaction import Transaction
from manager.state.replicated_store import ReplicatedStore
from skep.api.types.tasks import TaskState
from skep.process.clock import Clock

log = structlog.get_logger(__name__)

# Almost any change can move a stack or make room for it, so polling costs less than watching.
_INTERVAL_S = 3.0


async def run_same_node_loop(store: ReplicatedStore, clock: Clock) -> None:
    """Stop the tasks that their stack has left behind. The orchestrator replaces them."""
    while True:
        await wait_for_object(store, SERVICES, lambda service: is_member(service.spec))
        await clock.sleep(_INTERVAL_S)
        for stack in list_member_stacks(store.view()):
            with isolate("stack", stack):
                if list_movable_tasks(store.view(), stack):
                    count = await store.update(partial(_stop_movable_tasks, stack=stack))
                    log.info("stack.tasks_moved", stack=stack, tasks=count)


def _stop_movable_tasks(tx: Transaction, stack: str) -> int:
    tasks = list_movable_tasks(tx, stack)
    for task in tasks:
        apply_action(tx, SetDesiredState(task.id, TaskState.SHUTDOWN))
    return len(tasks)

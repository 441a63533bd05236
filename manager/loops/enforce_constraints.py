"""Enforce placement constraints: stop the tasks on a node that no longer satisfies them."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

import structlog

from manager.core.objects.node import Node
from manager.core.objects.service import Service
from manager.core.orchestrator.apply_actions import apply_action
from manager.core.orchestrator.enforcer import enforce_constraints
from manager.core.rollout.changes import active_rollout
from manager.core.store.apply import StoreEvent
from manager.core.store.command import Action
from manager.core.store.query import View
from manager.core.store.tables import NODES
from manager.core.store.transaction import Transaction
from manager.core.store.watch import WatchFilter
from manager.loops.controller import NEVER, run_controller
from manager.loops.isolation import isolate
from manager.loops.orchestrate import is_equivalent_for_placement
from manager.store.replicated_store import ReplicatedStore
from process.clock import Clock

log = structlog.get_logger(__name__)


class ConstraintEnforcerLoop:
    """The constraint enforcer: checks tasks when their node changes."""

    def __init__(self, store: ReplicatedStore, clock: Clock) -> None:
        self._store = store
        self._clock = clock
        self._changed_nodes: dict[str, None] = {}

    async def run(self) -> None:
        """Enforce constraints until cancelled."""
        await run_controller(self, self._store, self._clock, WatchFilter(NODES))

    def resync(self, view: View) -> None:
        """Enqueue all nodes."""
        self._changed_nodes = {node.id: None for node in view.nodes}

    def on_event(self, event: StoreEvent) -> None:
        """Enqueue a node whose state, spec, role or description has changed."""
        node, old = event.object, event.old
        if event.action is Action.UPDATE and not is_equivalent_for_placement(old, node):
            self._changed_nodes[node.id] = None

    async def reconcile(self) -> float:
        """Shut down the tasks on the enqueued nodes that no longer satisfy their constraints."""
        if not self._changed_nodes:
            return NEVER
        node_ids, self._changed_nodes = self._changed_nodes, {}
        stopped_counts = await self._store.batch(
            _build_enforce_change(node_id) for node_id in node_ids
        )
        for node_id, count in zip(node_ids, stopped_counts, strict=True):
            if count:
                log.info("node.no_longer_fits", node_id=node_id, tasks=count)
        return NEVER


def _get_constraining_service(tx: Transaction, service_id: str) -> Service | None:
    """Return the service whose constraints apply to its tasks.

    Returns None during a global service's rollout, where each task's own constraints apply.
    """
    rollout = active_rollout(tx, service_id)
    return None if rollout is not None and rollout.is_global else tx.services.get(service_id)


def _build_enforce_change(node_id: str) -> Callable[[Transaction], int]:
    """Return a change that stops a node's misplaced tasks, and returns their number."""

    def change(tx: Transaction) -> int:
        node: Node | None = tx.nodes.get(node_id)
        if node is None:
            return 0
        actions = []
        with isolate("node", node_id):
            actions = enforce_constraints(
                node, tx.tasks.by(node=node_id), partial(_get_constraining_service, tx)
            )
        for action in actions:
            apply_action(tx, action)
        return len(actions)

    return change

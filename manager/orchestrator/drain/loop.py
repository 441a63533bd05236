"""The drain loop: advance each node's drain when its tasks end, and at its deadline."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

import structlog
from msgspec.structs import replace

from manager.loops.controller import NEVER, run_controller
from manager.orchestrator.drain.core.images import list_awaited_images
from manager.orchestrator.drain.core.lifecycle import advance_drain
from manager.state.core.apply import StoreEvent
from manager.state.core.command import Action
from manager.state.core.query import View
from manager.state.core.tables import LOCAL_IMAGES, NODES, TASKS, VOLUMES
from manager.state.core.transaction import Transaction
from manager.state.core.watch import WatchFilter
from manager.state.objects.image import LocalImage
from manager.state.objects.node import Node
from manager.state.objects.task import Task
from manager.state.objects.volume import Volume
from manager.state.replicated_store import ReplicatedStore
from skep.api.types.nodes import DrainState
from skep.process.clock import Clock
from skep.process.times import SECOND_NS

log = structlog.get_logger(__name__)


class DrainLoop:
    """Stores each drain's progress in its node object. `now_ns` returns the wall-clock time."""

    def __init__(self, store: ReplicatedStore, clock: Clock, now_ns: Callable[[], int]) -> None:
        self._store = store
        self._clock = clock
        self._now_ns = now_ns
        self._draining: dict[str, Node] = {}
        self._changed_ids: set[str] = set()

    async def run(self) -> None:
        """Advance drains until cancelled."""
        filters = (
            WatchFilter(NODES),
            WatchFilter(TASKS),
            WatchFilter(VOLUMES),
            WatchFilter(LOCAL_IMAGES),
        )
        await run_controller(self, self._store, self._clock, *filters)

    def resync(self, view: View) -> None:
        """Find the nodes that are being drained."""
        self._draining = {}
        for node in view.nodes:
            self._track(node)

    def on_event(self, event: StoreEvent) -> None:
        """Enqueue a draining node when it, one of its tasks, or any volume or image changes."""
        match event.object:
            case Node(id=node_id) if event.action is Action.REMOVE:
                self._draining.pop(node_id, None)
            case Node() as node:
                self._track(node)
            case Task(node_id=node_id) if node_id in self._draining:
                self._changed_ids.add(node_id)
            case Volume() | LocalImage():
                self._changed_ids.update(self._draining)

    async def reconcile(self) -> float:
        """Advance the drains that are due; return the delay until the next deadline."""
        now_ns = self._now_ns()
        deadlines_ns = {
            node.id: node.drain.deadline_ns
            for node in self._draining.values()
            if node.drain is not None and node.drain.state is DrainState.MOVING
        }
        overdue_ids = {node_id for node_id, time_ns in deadlines_ns.items() if time_ns <= now_ns}
        due_ids, self._changed_ids = sorted(self._changed_ids | overdue_ids), set()
        if due_ids:
            changes = (partial(_advance, node_id=node_id, now_ns=now_ns) for node_id in due_ids)
            for node in await self._store.batch(changes):
                if node is not None and node.drain is not None:
                    log.info("node.drain_advanced", node_id=node.id, state=node.drain.state)
        future_ns = [time_ns for time_ns in deadlines_ns.values() if time_ns > now_ns]
        return (min(future_ns) - now_ns) / SECOND_NS if future_ns else NEVER

    def _track(self, node: Node) -> None:
        if is_draining(node):
            self._draining[node.id] = node
            self._changed_ids.add(node.id)
        else:
            self._draining.pop(node.id, None)


def is_draining(node: Node) -> bool:
    """Return whether a node has a drain in progress."""
    return node.drain is not None and node.drain.state.is_active


def _advance(tx: Transaction, node_id: str, now_ns: int) -> Node | None:
    """Advance a node's drain; return the node if it has changed."""
    node = tx.nodes.get(node_id)
    if node is None:
        return None
    tasks, volumes = tx.tasks.by(node=node_id), tx.volumes.by(node=node_id)
    drain = advance_drain(node, tasks, volumes, now_ns, list_awaited_images(tx, node))
    return None if drain == node.drain else tx.nodes.update(replace(node, drain=drain))

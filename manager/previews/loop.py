"""The leader's loop that counts previews down, and runs each removal in its own task."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from functools import partial
from typing import NamedTuple

import structlog
from msgspec.structs import replace

from manager.loops.controller import RETRY_S, isolate, run_controller, wait_for_object
from manager.loops.delay_queue import DelayQueue
from manager.previews.core.countdown import compute_delay_ns, with_remaining
from manager.previews.removal import begin_removal
from manager.previews.remover import PreviewsEnv, clean_returned_node, remove_preview
from manager.state.core.apply import StoreEvent
from manager.state.core.query import View
from manager.state.core.tables import NODES, STACK_REVISIONS
from manager.state.core.transaction import Transaction
from manager.state.core.watch import WatchFilter
from manager.state.objects.node import Node
from manager.state.objects.preview import EndedPreview, Preview
from manager.state.objects.stack import StackRevision
from manager.state.queries.previews import find_preview, list_previews
from manager.state.queries.stacks import find_latest
from skep.api.errors import Unavailable
from skep.process.tasks import wait_first
from skep.process.times import SECOND_NS

log = structlog.get_logger(__name__)


class _Countdown(NamedTuple):
    """A stored preview, and the monotonic time at which this leader has first seen it."""

    preview: Preview
    since_s: float


class PreviewLoop:
    """Ends the previews whose time is up, and removes those that have ended."""

    def __init__(self, env: PreviewsEnv) -> None:
        self._env = env
        self._group = asyncio.TaskGroup()
        self._queue = DelayQueue()
        self._countdowns: dict[str, _Countdown] = {}
        self._running_ids: set[str] = set()

    async def run(self) -> None:
        """Wait for the first preview, and then work until cancelled."""
        store = self._env.store
        await wait_first(
            wait_for_object(store, STACK_REVISIONS, _is_preview),
            wait_for_object(store, NODES, _has_ended_previews),
        )
        revisions = WatchFilter(STACK_REVISIONS, where=_is_preview)
        nodes = WatchFilter(NODES, where=_has_ended_previews)
        async with self._group:
            await run_controller(self, store, self._env.clock, revisions, nodes)

    def resync(self, view: View) -> None:
        """Enqueue all previews, and resume the work on nodes that have returned."""
        for stack in (*self._countdowns, *list_previews(view)):
            self._queue.add(stack)
        for node in filter(_has_ended_previews, view.nodes.scan()):
            self._start(node.id, partial(clean_returned_node, self._env, node.id))

    def on_event(self, event: StoreEvent) -> None:
        """Enqueue a changed preview, or start the work on a node."""
        match event.object:
            case StackRevision(stack=stack):
                self._queue.add(stack)
            case Node(id=node_id):
                self._start(node_id, partial(clean_returned_node, self._env, node_id))

    async def reconcile(self) -> float:
        """Store the checkpoints that are due, and start removals."""
        for stack in self._queue.pop_due(self._env.clock.now_s()):
            with isolate("preview", stack, partial(self._wake_in, RETRY_S)):
                await self._reconcile_stack(stack)
        return self._queue.delay_s(self._env.clock.now_s())

    async def _reconcile_stack(self, stack: str) -> None:
        preview = find_preview(self._env.store.view(), stack)
        if preview is not None and not preview.is_ending:
            await self._count_down(stack, preview)
            return
        self._countdowns.pop(stack, None)
        if preview is not None:
            ended = EndedPreview(id=preview.id, stack=stack, repositories=preview.repositories)
            self._start(preview.id, partial(remove_preview, self._env, ended))

    async def _count_down(self, stack: str, preview: Preview) -> None:
        store, now_s = self._env.store, self._env.clock.now_s()
        countdown = self._countdowns.get(stack)
        if countdown is None or countdown.preview != preview:
            countdown = self._countdowns[stack] = _Countdown(preview, now_s)
        elapsed_ns = round((now_s - countdown.since_s) * SECOND_NS)
        if (delay_ns := compute_delay_ns(preview, elapsed_ns, store.now_ns())) > 0:
            self._wake_in(delay_ns / SECOND_NS, stack)
        elif await store.update(partial(_store_checkpoint, stack, preview, elapsed_ns)):
            log.info("preview.expired", stack=stack)
            await self._env.record_removal("PreviewExpired", stack, {})

    def _wake_in(self, delay_s: float, stack: str) -> None:
        self._queue.add(stack, self._env.clock.now_s() + delay_s)

    def _start(self, object_id: str, job: Callable[[], Awaitable[None]]) -> None:
        if object_id not in self._running_ids:
            self._running_ids.add(object_id)
            self._group.create_task(self._run_to_end(object_id, job), name="preview.removal")

    async def _run_to_end(self, object_id: str, job: Callable[[], Awaitable[None]]) -> None:
        while True:
            try:
                await job()
                break
            except Unavailable as error:
                log.info("preview.removal_delayed", reason=error.message)
            except Exception:
                log.exception("loop.object_failed", kind="preview", object_id=object_id)
            await self._env.clock.sleep(RETRY_S)
        self._running_ids.remove(object_id)


def _store_checkpoint(stack: str, seen: Preview, elapsed_ns: int, tx: Transaction) -> bool:
    """Subtract the elapsed time, unless a deploy has renewed it; return whether it has expired."""
    latest = find_latest(tx, stack)
    if latest is None or latest.preview != seen:
        return False
    if (remaining_ns := seen.remaining_ns - elapsed_ns) <= 0:
        begin_removal(tx, stack, has_expired=True)
        return True
    preview = with_remaining(seen, remaining_ns, tx.now_ns)
    tx.stack_revisions.update(replace(latest, preview=preview))
    return False


def _is_preview(revision: StackRevision) -> bool:
    return revision.preview is not None


def _has_ended_previews(node: Node) -> bool:
    return bool(node.ended_previews)

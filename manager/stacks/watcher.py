"""Judge the releases that are in their watch period."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial
from typing import Final

import structlog

from manager.reporting.traffic_verdicts import TrafficVerdicts
from manager.stacks.deploy import apply_watch_verdict
from manager.stacks.progress.failed_tasks import select_watched_tasks
from manager.stacks.progress.requests import TrafficProblems, with_earlier_errors
from manager.stacks.progress.watch import judge_watch
from manager.stacks.task_output import read_failed_tasks
from manager.state.core.transaction import Transaction
from manager.state.objects.stack import StackRevision
from manager.state.queries.stacks import find_latest
from manager.state.replicated_store import ReplicatedStore
from manager.tunnel.tunnels import OpenStream
from skep.api.types.deploys.stacks import FailedTask, WatchState
from skep.process.clock import Clock

log = structlog.get_logger(__name__)

CHECK_INTERVAL_NS: Final = 2 * 10**9


class ReleaseWatcher:
    """The part of the stack loop that deals with watch periods, for one leadership term."""

    def __init__(
        self,
        store: ReplicatedStore,
        clock: Clock,
        now_ns: Callable[[], int],
        open_stream: OpenStream,
        verdicts: TrafficVerdicts,
    ) -> None:
        self._store = store
        self._clock = clock
        self._now_ns = now_ns
        self._open_stream = open_stream
        self._verdicts = verdicts
        self._leader_since_ns = now_ns()

    async def record_earlier_errors(self, revision: StackRevision) -> None:
        """Store the error rates that a deploy with a watch period is not to blame for."""
        problems = {**self._verdicts.problems}

        def change(tx: Transaction) -> None:
            if current := tx.stack_revisions.get(revision.id):
                tx.stack_revisions.update(with_earlier_errors(tx, current, problems))

        if with_earlier_errors(self._store.view(), revision, problems) is not revision:
            await self._store.update(change)

    async def check(self, revision: StackRevision) -> None:
        """End a revision's watch period if there is a verdict."""
        view, problems = self._store.view(), {**self._verdicts.problems}
        verdict = judge_watch(
            view, revision, problems, self._now_ns(), leader_since_ns=self._leader_since_ns
        )
        if verdict.state is WatchState.WATCHING:
            return
        tasks = select_watched_tasks(view, revision, verdict.service_id, problems)
        failed_tasks = await read_failed_tasks(self._open_stream, self._clock, view, tasks)
        log.info(
            "stack.watch_ended", stack=revision.stack, state=verdict.state, reason=verdict.reason
        )
        await self._store.update(
            partial(self._end, revision=revision, problems=problems, failed_tasks=failed_tasks)
        )

    def _end(
        self,
        tx: Transaction,
        revision: StackRevision,
        problems: TrafficProblems,
        failed_tasks: Sequence[FailedTask],
    ) -> None:
        """Judge again, since a hotfix may have begun while the logs were read."""
        latest = find_latest(tx, revision.stack)
        if latest is None or latest.id != revision.id or not latest.is_watched:
            return
        verdict = judge_watch(
            tx, latest, problems, tx.now_ns, leader_since_ns=self._leader_since_ns
        )
        if verdict.state is not WatchState.WATCHING:
            apply_watch_verdict(tx, latest, verdict, failed_tasks)

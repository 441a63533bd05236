"""Connection draining: delay a task's stop until all gateways have finished their requests."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from manager.gateway.core.drain import DrainPolicy, compute_drain_policy
from manager.state.replicated_store import ReplicatedStore
from skep.api.types.networking.gateway import streams_only_id
from skep.process.clock import Clock

_POLL_S: Final = 0.05


class DrainTracker:
    """Tracks the tasks that are draining in this leader's term. A new leader restarts the timers.

    count_gateways: returns how many gateways report a task as draining. Given the task's
    `streams_only_id`, it counts the gateways that have only long-lived streams left.
    """

    def __init__(
        self, store: ReplicatedStore, clock: Clock, count_gateways: Callable[[str], int]
    ) -> None:
        self._store = store
        self._clock = clock
        self._count_gateways = count_gateways
        self._started_s_by_task: dict[str, float] = {}

    async def is_draining(self, task_id: str, until_s: float, *, is_settled: bool) -> bool:
        """Wait until a task may stop; return True if it is still draining at `until_s`.

        is_settled: all nodes have removed the task from their backends. Until then, the task is
        assumed to have in-flight requests.
        """
        view = self._store.view()
        policy = compute_drain_policy(view, task_id)
        if policy == DrainPolicy():
            return False
        self._started_s_by_task = {
            id_: time_s for id_, time_s in self._started_s_by_task.items() if id_ in view.tasks
        }
        started_s = self._started_s_by_task.setdefault(task_id, self._clock.now_s())
        while True:
            stream_only_count = (
                0 if policy.waits_for_streams else self._count_gateways(streams_only_id(task_id))
            )
            has_requests = not is_settled or self._count_gateways(task_id) > stream_only_count
            if policy.is_finished(self._clock.now_s() - started_s, has_requests=has_requests):
                self._started_s_by_task.pop(task_id, None)
                return False
            if self._clock.now_s() >= until_s:
                return True
            await self._clock.sleep(_POLL_S)

"""The request counts of a simulated gateway."""

from __future__ import annotations

import random
import time
from itertools import count

from protos.traffic import to_wire
from skep.api.ids import new_object_id
from skep.api.types.monitoring.traffic import MAX_REPORT_ROWS, TaskTraffic, TrafficReport
from skep.api.types.networking.gateway import RequestCount

TASKS_PER_SERVICE = 2
"""How many tasks of each of its services a gateway reaches between two heartbeats."""
COUNT = RequestCount(
    200, 1, (20, 50, 40, 30, 20, 10, 10, 5, 5, 4, 2, 2, 1, 1), 0, (190, 4, 1, 3, 1, 1)
)


class SimulatedGateway:
    """Reports requests to the given tasks, keyed by service id, as often as the leader asks."""

    def __init__(self, tasks: dict[str, list[TaskTraffic]]) -> None:
        self.task_period_s = 0.0
        self._services = dict.fromkeys(tasks, COUNT)
        self._tasks = [row for rows in tasks.values() for row in rows]
        self._instance = new_object_id()
        self._sequences = count()
        self._reached = 0
        self._reported_s = self._tasks_reported_s = time.monotonic()

    def take_report(self) -> list[bytes]:
        """Return the traffic of a heartbeat."""
        now_s, tasks = time.monotonic(), []
        self._reached += TASKS_PER_SERVICE * len(self._services)
        if now_s - self._tasks_reported_s >= self.task_period_s:
            tasks = random.sample(
                self._tasks, min(self._reached, len(self._tasks), MAX_REPORT_ROWS)
            )
            self._reached, self._tasks_reported_s = 0, now_s
        report = TrafficReport(
            services=self._services,
            tasks=tuple(tasks),
            window_s=now_s - self._reported_s,
            instance=self._instance,
            sequence=next(self._sequences),
        )
        self._reported_s = now_s
        return to_wire([report])

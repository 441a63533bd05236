"""Connection draining: how long a stopping task keeps running to finish proxied requests."""

from __future__ import annotations

from msgspec import Struct

from api.types.tasks import TaskState
from manager.core.objects.service import Service
from manager.core.store.query import View
from manager.gateway.core.labels import http_settings
from manager.gateway.core.stop_delay import stop_delay_ns

_NS = 1e9


class Drain(Struct, frozen=True):
    """Durations from the time when a task's node first requests permission to stop the task.

    delay_s: the task runs at least this long, since another proxy may still send to it.
    limit_s: it runs at most this long for requests that gateways have in progress.
    """

    delay_s: float = 0.0
    limit_s: float = 0.0

    def is_over(self, elapsed_s: float, *, has_requests: bool) -> bool:
        """Return whether the task may stop."""
        return elapsed_s >= self.delay_s and (not has_requests or elapsed_s >= self.limit_s)


def drain_of(view: View, task_id: str) -> Drain:
    """Return the drain of a task. An unhealthy task, which its node stops by itself, has none."""
    task = view.tasks.get(task_id)
    service = None if task is None else view.services.get(task.service_id)
    if task is None or service is None or task.desired_state <= TaskState.RUNNING:
        return Drain()
    settings = http_settings(service.spec.Labels)
    delay_ns = 0 if service.is_removed else stop_delay_ns(service.spec)
    return Drain(
        delay_s=0 if delay_ns and _is_outage(view, service) else delay_ns / _NS,
        limit_s=0 if settings is None else settings.drain_ns / _NS,
    )


def _is_outage(view: View, service: Service) -> bool:
    """Return whether no task serves, and a new one waits for a stop: a delay would prolong that."""
    states = {task.desired_state for task in view.tasks.by(service=service.id)}
    return TaskState.READY in states and TaskState.RUNNING not in states

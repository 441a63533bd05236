"""Connection draining: how long a stopping task keeps running to finish proxied requests."""

from __future__ import annotations

from msgspec import Struct

from manager.orchestrator.core.immediate import has_rollback_status, is_immediate
from manager.state.core.query import View
from manager.state.objects.service import Service
from manager.state.queries.compatibility import is_change_disabled
from manager.state.queries.stacks import has_stack_default
from skep.api.behavior_changes.v0_3 import TRAEFIK_DELAY
from skep.api.behavior_changes.v0_4 import STREAMS_AT_STOP, STREAMS_IN_ROLLBACKS
from skep.api.behavior_changes.v0_6 import DRAIN_IN_OUTAGE
from skep.api.labels.http import http_settings
from skep.api.labels.stop_delay import get_stop_delay_ns
from skep.api.labels.table.http import HTTP_DRAIN
from skep.api.types.tasks import TaskState
from skep.process.times import SECOND_NS

_SHORT_DRAIN_NS = 2 * SECOND_NS


class DrainPolicy(Struct, frozen=True):
    """The drain policy of a task. Durations count from its node's first request to stop it.

    delay_s: the minimum duration, since an external proxy may still send requests to the task.
    timeout_s: the maximum time to wait for the gateways' in-flight requests.
    waits_for_streams: whether WebSockets and event streams count as in-flight requests.
    """

    delay_s: float = 0.0
    timeout_s: float = 0.0
    waits_for_streams: bool = True

    def is_finished(self, elapsed_s: float, *, has_requests: bool) -> bool:
        """Return whether the task may stop."""
        return elapsed_s >= self.delay_s and (not has_requests or elapsed_s >= self.timeout_s)


def compute_drain_policy(view: View, task_id: str) -> DrainPolicy:
    """Return a task's drain policy.

    A task whose desired state is still RUNNING is being stopped for failing its health check, so
    it is not drained.
    """
    task = view.tasks.get(task_id)
    service = None if task is None else view.services.get(task.service_id)
    if task is None or service is None or task.one_off or task.desired_state <= TaskState.RUNNING:
        return DrainPolicy()
    settings = http_settings(service.spec.Labels)
    is_rolled_back = has_rollback_status(service) and task.spec_version != service.spec_version
    if is_rolled_back and is_immediate(service):
        timeout_ns = 0 if settings is None else min(settings.drain_ns, _SHORT_DRAIN_NS)
        return DrainPolicy(timeout_s=timeout_ns / SECOND_NS, waits_for_streams=False)
    has_default = not is_change_disabled(view, TRAEFIK_DELAY)
    delay_ns = 0 if service.is_removed else get_stop_delay_ns(service.spec, has_default=has_default)
    cuts_streams = has_stack_default(view, service.spec, STREAMS_AT_STOP) or (
        is_rolled_back and not is_change_disabled(view, STREAMS_IN_ROLLBACKS)
    )
    timeout_ns = 0 if settings is None else settings.drain_ns
    has_own_timeout = HTTP_DRAIN.is_set(service.spec.Labels)
    if (delay_ns or timeout_ns) and _is_outage(view, service):
        delay_ns = 0
        if not has_own_timeout and not is_change_disabled(view, DRAIN_IN_OUTAGE):
            timeout_ns = min(timeout_ns, _SHORT_DRAIN_NS)
    return DrainPolicy(
        delay_s=delay_ns / SECOND_NS,
        timeout_s=timeout_ns / SECOND_NS,
        waits_for_streams=settings is None or has_own_timeout or not cuts_streams,
    )


def _is_outage(view: View, service: Service) -> bool:
    """Return whether no task is running while a replacement task is waiting to start.

    Every new request then fails for as long as the task waits, as it would for one long poll.
    """
    is_waiting = False
    for task in map(view.tasks.require, view.tasks.list_ids(service=service.id)):
        if task.desired_state is TaskState.RUNNING:
            return False
        is_waiting = is_waiting or task.desired_state is TaskState.READY
    return is_waiting

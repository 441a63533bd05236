"""The leader's loop that runs the checks of `skep status`, and turns their findings into alerts."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence
from functools import partial
from typing import Final, TypeAlias

from msgspec.structs import replace

from manager.loops.controller import NEVER, StatelessController, run_controller
from manager.monitoring.alerts.core.messages import to_public_message
from manager.monitoring.alerts.core.queue import OVERFLOW_KEY, advance, is_idle
from manager.monitoring.alerts.core.tracker import ProblemTracker
from manager.monitoring.alerts.core.webhooks import (
    Webhook,
    WebhookRouter,
    find_labels,
    is_subscriber,
    iter_subscribers,
)
from manager.reporting.traffic_verdicts import TRAFFIC_REASONS, TrafficVerdicts
from manager.state.core.entry import Change
from manager.state.core.query import View
from manager.state.core.tables import CLUSTERS, SERVICES
from manager.state.core.transaction import Transaction
from manager.state.core.watch import WatchFilter
from manager.state.objects.alert import Alert, AlertQueue
from manager.state.replicated_store import ReplicatedStore
from skep.api.types.monitoring.overview import Finding
from skep.process.clock import Clock
from skep.process.notifier import Notifier
from skep.process.tasks import wait_first

RunChecks: TypeAlias = Callable[[], Awaitable[tuple[Sequence[Finding], float]]]
"""Returns all findings, the most severe first, and the seconds that it computed for them."""

_PERIOD_S: Final = 5.0
_MAX_PERIOD_S: Final = 60.0
# The checks of a large cluster take a while. The pauses keep them to a share of the leader's time.
_PAUSE_FACTOR: Final = 50
_URGENT_PAUSE_FACTOR: Final = 10


class AlertLoop(StatelessController):
    """Compares the findings with the stored alerts. Without a webhook it does no work."""

    def __init__(
        self,
        store: ReplicatedStore,
        clock: Clock,
        run_checks: RunChecks,
        verdicts: TrafficVerdicts,
    ) -> None:
        self._store = store
        self._clock = clock
        self._run_checks = run_checks
        self._verdicts = verdicts
        self._verdicts_changed = Notifier()
        verdicts.listeners.append(self._verdicts_changed.notify)
        self._tracker: ProblemTracker | None = None

    async def run(self) -> None:
        """Keep the alerts current until cancelled."""
        self._tracker = None
        filters = WatchFilter(CLUSTERS), WatchFilter(SERVICES, where=is_subscriber)
        await run_controller(self, self._store, self._clock, *filters)

    async def reconcile(self) -> float:
        """Start and end alerts, and wait for the next round."""
        if not _is_needed(self._store.view()):
            self._tracker = None
            return NEVER
        # A new leader's view may be outdated, and would announce a problem that has ended.
        await self._store.read_current()
        tracker = self._tracker = self._tracker or ProblemTracker(self._clock.now_s())
        traffic_problems = self._list_traffic_problems()
        findings, check_s = await self._run_checks()
        tracker.observe(findings, self._clock.now_s())
        if changes := [*self._plan(self._store.view(), tracker)]:
            await self._store.batch(changes)
        await wait_first(
            self._clock.sleep(min(max(_PERIOD_S, _PAUSE_FACTOR * check_s), _MAX_PERIOD_S)),
            self._wait_for_traffic_problem(traffic_problems, _URGENT_PAUSE_FACTOR * check_s),
        )
        return 0

    def _list_traffic_problems(self) -> set[tuple[str, str]]:
        problems = self._verdicts.problems
        return {(id_, problem.reason) for id_ in problems for problem in problems[id_]}

    async def _wait_for_traffic_problem(self, known: set[tuple[str, str]], pause_s: float) -> None:
        await self._clock.sleep(pause_s)
        while self._list_traffic_problems() <= known:
            await self._verdicts_changed.wait()

    def _plan(self, view: View, tracker: ProblemTracker) -> Iterator[Change[None]]:
        router, now_ns = WebhookRouter(view), self._store.now_ns()
        describe = partial(to_public_message, view)
        problems: defaultdict[str, dict[str, Finding]] = defaultdict(dict)
        for key, finding in tracker.confirmed.items():
            for webhook_id in router.route(finding):
                problems[webhook_id][key] = finding
        for queue in view.alert_queues:
            if queue.id not in router.webhooks:
                yield partial(_remove, queue.id)
        for webhook in router.webhooks.values():
            queue = view.alert_queues.get(webhook.id) or AlertQueue(id=webhook.id)
            ended_keys = {
                alert.key
                for alert in queue.alerts
                if alert.key != OVERFLOW_KEY
                and tracker.has_ended(alert, is_certain=self._is_certain(view, alert))
            }
            update = partial(_advance, webhook, problems[webhook.id], ended_keys, describe, now_ns)
            new = update(queue)
            if new != queue and (webhook.id in view.alert_queues or not is_idle(new)):
                yield partial(_store, webhook.id, update)

    def _is_certain(self, view: View, alert: Alert) -> bool:
        """Return whether the absence of an alert's finding shows that its problem has ended."""
        if alert.reason not in TRAFFIC_REASONS:
            return True
        service = view.services.find(name=alert.name)
        return service is None or self._verdicts.is_healthy(service.id, alert.reason)


def _advance(
    webhook: Webhook,
    problems: Mapping[str, Finding],
    ended_keys: set[str],
    describe: Callable[[Finding], str],
    now_ns: int,
    queue: AlertQueue,
) -> AlertQueue:
    queue = replace(queue, service_id=webhook.service_id)
    return advance(queue, problems, ended_keys, describe, now_ns)


def _store(queue_id: str, update: Callable[[AlertQueue], AlertQueue], tx: Transaction) -> None:
    """Update the transaction's queue: the sender may have changed it since the plan."""
    old = tx.alert_queues.get(queue_id)
    queue = update(old or AlertQueue(id=queue_id))
    if is_idle(queue):
        _remove(queue_id, tx)
    elif old is None:
        tx.alert_queues.create(queue)
    else:
        tx.alert_queues.update(queue)


def _remove(queue_id: str, tx: Transaction) -> None:
    if queue_id in tx.alert_queues:
        tx.alert_queues.remove(queue_id)


def _is_needed(view: View) -> bool:
    has_webhook = find_labels("", view) is not None or any(iter_subscribers(view))
    return has_webhook or len(view.alert_queues) > 0

"""Register the overview, statistics, events, anomalies and alerts."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

from manager.feature import FeatureEnv, ManagerFeature
from manager.loops.term import Term
from manager.monitoring import routes
from manager.monitoring.alerts.core.outbox import ALERT_OUTBOX
from manager.monitoring.alerts.loop import AlertLoop, RunChecks
from manager.monitoring.anomalies.loop import AnomalyLoop
from manager.monitoring.events import routes as events
from manager.monitoring.history.close_steps import StepCloser
from manager.monitoring.overview import routes as overview
from manager.monitoring.stats import routes as stats
from manager.monitoring.stats.loop import StatsLoop
from manager.monitoring.summaries import routes as summaries
from manager.reporting.stats_store import StatsStore
from manager.reporting.traffic_verdicts import TrafficVerdicts
from manager.rollouts.notifications.loop import NotificationLoop


@dataclass(frozen=True, kw_only=True)
class ChecksEnv(FeatureEnv):
    """The environment with the checks of `skep status`."""

    run_checks: RunChecks


def _start_term(term: Term, env: ChecksEnv) -> None:
    store, clock, samples = term.store, term.clock, term.get(StatsStore)
    verdicts = term.add(TrafficVerdicts())
    term.add_loop(
        "webhooks", NotificationLoop(store, clock, env.metrics_provider, ALERT_OUTBOX).run
    )
    term.add_loop("stats", StatsLoop(store, clock, samples).run)
    term.add_loop("anomalies", AnomalyLoop(store, clock, samples.traffic, verdicts).run)
    term.add_loop("alerts", AlertLoop(store, clock, env.run_checks, verdicts).run)
    term.add_loop("history", StepCloser(clock, samples).run)


FEATURE: Final = ManagerFeature(
    routers=(routes.router, events.router, overview.router, stats.router, summaries.router),
    start_term=_start_term,
)

"""Register autoscaling."""

from __future__ import annotations

from typing import Final

from manager.autoscale import routes
from manager.autoscale.loop import AutoscaleLoop
from manager.feature import FeatureEnv, ManagerFeature
from manager.loops.term import Term
from manager.reporting.stats_store import StatsStore
from manager.rollouts.analysis.core.reports import GatewayReports


def _start_term(term: Term, env: FeatureEnv) -> None:
    samples, reports = term.get(StatsStore), term.get(GatewayReports)
    loop = term.add(AutoscaleLoop(term.store, term.clock, samples, reports, env.metrics_provider))
    term.add_loop("autoscale", loop.run)


FEATURE: Final = ManagerFeature(routers=(routes.router,), start_term=_start_term)

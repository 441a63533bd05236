"""The environment of rollout operations: the store, and the leader's in-memory metrics."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass

from manager.reporting.traffic_verdicts import TrafficVerdicts
from manager.rollouts.collector import RolloutCollector
from manager.trust.admission import TrustEnv


@dataclass(frozen=True, kw_only=True)
class RolloutsEnv(TrustEnv):
    """Extends `TrustEnv` with access to the leader's rollout metrics and verdicts on traffic."""

    rollout_collector: Callable[[], RolloutCollector | None] = lambda: None
    traffic_verdicts: Callable[[], TrafficVerdicts | None] = lambda: None

"""The dependencies of the overview, the summaries and the metrics."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass

from manager.access.oidc.login import OidcEnv
from manager.autoscale.status import AutoscaleEnv
from manager.health.core.reports import HealthReports
from manager.images.tracker import ImageTracker
from manager.reporting.stats_store import StatsStore
from manager.rollouts.env import RolloutsEnv
from manager.wireguard.operations import WireGuardEnv


@dataclass(frozen=True, kw_only=True)
class MonitoringEnv(RolloutsEnv, AutoscaleEnv, OidcEnv, WireGuardEnv):
    """A `ClusterEnv` with the leader's health reports, images and resource usage."""

    health: Callable[[], HealthReports | None] = lambda: None
    image_tracker: Callable[[], ImageTracker | None] = lambda: None
    stats: Callable[[], StatsStore | None] = lambda: None

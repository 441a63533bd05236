"""The dependencies of the operations on rollouts."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass

from manager.rollouts.collector import RolloutMonitor
from manager.trust.admission import TrustEnv


@dataclass(frozen=True, kw_only=True)
class RolloutsEnv(TrustEnv):
    """Adds the leader's rollout metrics, for operations that show or change a service's rollout."""

    rollout_monitor: Callable[[], RolloutMonitor | None] = lambda: None

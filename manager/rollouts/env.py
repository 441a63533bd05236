"""The dependencies of the operations on rollouts."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass

from manager.rollouts.collector import RolloutCollector
from manager.trust.admission import TrustEnv


@dataclass(frozen=True, kw_only=True)
class RolloutsEnv(TrustEnv):
    """Adds the leader's rollout metrics, for operations that show or change a service's rollout."""

    rollout_collector: Callable[[], RolloutCollector | None] = lambda: None

"""Generate responses with a given mix of status codes."""

from __future__ import annotations

from random import Random

from manager.rollouts.analysis.core.requests import RequestAnalyzer
from manager.rollouts.core.traffic import current_period
from manager.state.objects.rollout import Rollout, RolloutState
from skep.api.types.networking.gateway import RequestCount, Side, SideRequestCount, StatusClass

OK, REDIRECT, DENIED, NOT_FOUND, CLIENT_ERROR, _ = StatusClass
Mix = dict[StatusClass, float]
GOOD: Mix = {OK: 1}


class Traffic:
    """One gateway that reports twice a second."""

    def __init__(self, seed: int = 1, *, has_classes: bool = True, **labels: str) -> None:
        self.labels = {f"skep.rollout.{key}": value for key, value in labels.items()}
        self.analyzer = RequestAnalyzer(Rollout(id="web", stable=1, canary=2), self.labels)
        self.random = Random(seed)
        self.has_classes = has_classes
        self.counts: dict[tuple[str, Side], RequestCount] = {}
        self.now_ns = 0

    def run(self, seconds: int, share: int, canary: Mix, stable: Mix, rate: int = 20) -> str:
        """Serve `rate` requests a second; return why the canary has failed, if it has."""
        rollout = Rollout(id="web", stable=1, canary=2, state=RolloutState.HOLDING, share=share)
        self.analyzer.sync(rollout, self.labels)
        for _ in range(2 * seconds):
            self.now_ns += 10**9 // 2
            for _ in range(rate // 2):
                is_canary = 100 * self.random.random() < share
                mix = canary if is_canary else stable
                (kind,) = self.random.choices([*mix], [*mix.values()])
                statuses = (0,) * kind + (1,) if self.has_classes else ()
                key = current_period(rollout), Side.CANARY if is_canary else Side.STABLE
                count = RequestCount(1, latencies=(1,), statuses=statuses)
                self.counts[key] = self.counts.get(key, RequestCount()) + count
            rows = [
                SideRequestCount(service_id="web", period=period, side=side, count=count)
                for (period, side), count in self.counts.items()
            ]
            self.analyzer.add("node", "proxy", rows, self.now_ns)
        return self.analyzer.describe_failure()

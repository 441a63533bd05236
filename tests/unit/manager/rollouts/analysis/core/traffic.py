"""Generate the requests that a canary's analysis reads."""

from __future__ import annotations

from random import Random

from msgspec.structs import replace

from manager.rollouts.analysis.core.requests import RequestAnalyzer
from manager.state.objects.rollout import Rollout, RolloutState
from tests.fakes.gateway_traffic import GOOD, FakeGateway, Version

SLOW = Version(median_ms=400)


class Canary:
    """A rollout, its analyzer, and gateways that report twice a second."""

    def __init__(self, share: int, nodes: int = 1, seed: int = 1, **labels: str) -> None:
        self.rollout = Rollout(
            id="web", stable=1, canary=2, state=RolloutState.HOLDING, share=share
        )
        self.labels = {f"skep.rollout.{key.replace('_', '-')}": labels[key] for key in labels}
        self.analyzer = RequestAnalyzer(self.rollout, self.labels)
        random = Random(seed)
        self.gateways = [FakeGateway(random) for _ in range(nodes)]
        self.now_s = 0.0

    def change(self, **fields: int) -> None:
        self.rollout = replace(self.rollout, **fields)
        self.analyzer.sync(self.rollout, self.labels)

    def report(self) -> None:
        for node, gateway in enumerate(self.gateways):
            report = gateway.report()
            self.analyzer.add(str(node), report.instance, report.counts, int(self.now_s * 1e9))

    def run(
        self,
        seconds: float,
        canary: Version = GOOD,
        stable: Version = GOOD,
        per_report: int = 100,
        report_s: float = 0.5,
    ) -> str:
        """Serve requests until the time is over or the canary fails; return the reason."""
        end_s = self.now_s + seconds
        while self.now_s < end_s and not self.analyzer.describe_failure():
            self.now_s += report_s
            for gateway in self.gateways:
                gateway.serve(self.rollout, per_report // len(self.gateways), canary, stable)
            self.report()
        return self.analyzer.describe_failure()

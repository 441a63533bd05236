"""Simulated requests to the sides of a rollout, counted as a node's gateway counts them."""

from __future__ import annotations

from bisect import bisect_left
from dataclasses import dataclass, field
from math import log, sqrt
from random import Random

from manager.rollouts.core.traffic import current_period
from manager.state.objects.rollout import Rollout
from skep.api.types.networking.gateway import (
    LATENCY_BOUNDS_MS,
    GatewayReport,
    RequestCount,
    Side,
    SideRequestCount,
)

# Multiples of the median, and the fraction of the remaining responses with that latency.
_SPREAD = ((8, 0.02), (2.5, 0.15), (1, 0.6), (0.5, 1.0))


@dataclass(frozen=True)
class Version:
    """The behaviour of a side's tasks."""

    error_ratio: float = 0.0
    median_ms: float = 10.0


GOOD = Version()
BROKEN = Version(error_ratio=1.0)


def binomial(random: Random, trials: int, probability: float) -> int:
    """Draw a number of hits: exactly for few, by the normal distribution for many."""
    if probability > 0.5:
        return trials - binomial(random, trials, 1 - probability)
    mean = trials * probability
    if mean > 20:
        return min(max(round(random.gauss(mean, sqrt(mean * (1 - probability)))), 0), trials)
    hits = position = 0
    while (
        probability
        and (position := position + 1 + int(log(random.random(), 1 - probability))) <= trials
    ):
        hits += 1
    return hits


@dataclass
class FakeGateway:
    """The cumulative counts of one node's proxy."""

    random: Random = field(default_factory=lambda: Random(1))
    instance: str = "first"
    counts: dict[tuple[str, str, Side, bool], RequestCount] = field(default_factory=dict)

    def serve(
        self, rollout: Rollout, requests: int, canary: Version = GOOD, stable: Version = GOOD
    ) -> None:
        """Divide requests by the rollout's share, at random."""
        to_canary = binomial(self.random, requests, rollout.share / 100)
        self.send(rollout, Side.CANARY, to_canary, canary)
        self.send(rollout, Side.STABLE, requests - to_canary, stable)

    def send(
        self,
        rollout: Rollout,
        side: Side,
        requests: int,
        version: Version = GOOD,
        *,
        is_chosen: bool = False,
    ) -> None:
        """Count requests to one side."""
        if not requests:
            return
        latencies, left = (
            [0] * (bisect_left(LATENCY_BOUNDS_MS, 8 * version.median_ms) + 1),
            requests,
        )
        for factor, fraction in _SPREAD:
            responses = binomial(self.random, left, fraction)
            latencies[bisect_left(LATENCY_BOUNDS_MS, factor * version.median_ms)] += responses
            left -= responses
        errors = binomial(self.random, requests, version.error_ratio)
        key = rollout.id, current_period(rollout), side, is_chosen
        count = RequestCount(requests, errors, tuple(latencies))
        self.counts[key] = self.counts.get(key, RequestCount()) + count

    def restart(self) -> None:
        """Start the counts again, as a new proxy does."""
        self.instance += "+"
        self.counts = {}

    def report(self) -> GatewayReport:
        """Return the node's report."""
        counts = [
            SideRequestCount(
                service_id=service_id, period=period, side=side, is_chosen=chosen, count=count
            )
            for (service_id, period, side, chosen), count in self.counts.items()
        ]
        return GatewayReport(instance=self.instance, counts=tuple(counts))

"""Run swarm cases on Skep and dockerd in alternating order, and compare with targets."""

from __future__ import annotations

import os
import statistics
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from typing import Generic, Protocol, TypeVar


class _Named(Protocol):
    @property
    def name(self) -> str: ...


Contender = TypeVar("Contender", bound=_Named)
"""The argument of a case: a running swarm, or a product that the case starts itself."""


@dataclass(frozen=True)
class Metric:
    """A quantity that a case measures; lower is better.

    max_ratio:  the target for Skep's value divided by dockerd's, or None.
    max_value:  the target for Skep's value, in its unit, or None.
    """

    name: str
    unit: str
    max_ratio: float | None = None
    max_value: float | None = None


@dataclass(frozen=True)
class Case(Generic[Contender]):
    """`run` returns one value per metric; `needs_warmup` adds an uncounted first round."""

    name: str
    metrics: tuple[Metric, ...]
    run: Callable[[Contender], Sequence[float]]
    rounds: int
    needs_warmup: bool = False
    nodes: int = 1


@dataclass(frozen=True)
class Result:
    """A metric's median and range by swarm name, and the load average at the time."""

    metric: Metric
    medians: dict[str, float]
    load: float
    ranges: dict[str, tuple[float, float]] = field(default_factory=dict)

    @property
    def ratio(self) -> float | None:
        """Skep's value divided by dockerd's; None without a value of dockerd."""
        reference = self.medians.get("dockerd")
        return self.medians["skep"] / reference if reference else None

    def misses(self) -> list[str]:
        """Return a message for each missed target."""
        metric, value, messages = self.metric, self.medians["skep"], []
        if metric.max_value is not None and value > metric.max_value:
            messages.append(
                f"{value:.2f} {metric.unit}, at most {metric.max_value:g} is the target"
            )
        if metric.max_ratio and self.ratio is not None and self.ratio > metric.max_ratio:
            messages.append(f"ratio {self.ratio:.2f}, at most {metric.max_ratio:g} is the target")
        return messages

    def line(self) -> str:
        """Return the row of the table."""
        metric = self.metric
        row = f"{metric.name:34}{metric.unit:6}"
        row += "".join(
            f"{self.medians[name]:9.2f}" if name in self.medians else f"{'-':>9}"
            for name in ("skep", "dockerd")
        )
        row += f"{'-':>8} " if self.ratio is None else f"{self.ratio:8.2f} "
        targets = ["" if metric.max_value is None else f"<= {metric.max_value:g} {metric.unit}"]
        targets.append("" if metric.max_ratio is None else f"ratio <= {metric.max_ratio:g}")
        verdict = "MISSED" if self.misses() else "ok" if any(targets) else ""
        return f"{row} {', '.join(filter(None, targets)):20}{self.load:5.1f}  {verdict}"


HEADER = f"{'case':34}{'unit':6}{'skep':>9}{'dockerd':>9}{'ratio':>8}  {'target':20}{'load':>5}"


def measure(
    case: Case[Contender], swarms: Sequence[Contender], rounds: int | None = None
) -> list[Result]:
    """Run a case on every swarm, alternating which swarm is first."""
    samples: dict[str, list[Sequence[float]]] = {swarm.name: [] for swarm in swarms}
    if case.needs_warmup:
        for swarm in swarms:
            case.run(swarm)
    for number in range(rounds or case.rounds):
        for swarm in swarms if number % 2 == 0 else reversed(swarms):
            samples[swarm.name].append(case.run(swarm))
    load = os.getloadavg()[0]
    results = []
    for index, metric in enumerate(case.metrics):
        values = {name: [row[index] for row in rows] for name, rows in samples.items()}
        medians = {name: statistics.median(column) for name, column in values.items()}
        ranges = {name: (min(column), max(column)) for name, column in values.items()}
        results.append(Result(metric, medians, load, ranges))
    return results

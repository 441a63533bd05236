"""The interface through which the manager's components report Prometheus metrics."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import Final, Protocol

MEDIA_TYPE: Final = "text/plain; version=0.0.4; charset=utf-8"


@dataclass(frozen=True, slots=True)
class Gauge:
    """A gauge with its help text. `values` holds pairs of label values and a sample value."""

    name: str
    help_text: str
    values: Sequence[tuple[Sequence[str], float]]
    label_names: Sequence[str] = ()


class Metrics(Protocol):
    """Records Raft latencies, and renders all metrics for a scrape."""

    def observe_write(self, seconds: float) -> None:
        """Record the duration of a durable write to the Raft log."""
        ...

    def observe_proposal(self, outcome: str, seconds: float) -> None:
        """Record the outcome of a proposal (committed, dropped, unknown) and its duration."""
        ...

    def render(self, extra_gauges: Iterable[Gauge] = ()) -> bytes:
        """Return all metrics, plus `extra_gauges`, in the Prometheus text format."""
        ...

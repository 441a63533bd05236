"""Fold fine steps into a coarse step."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence

from manager.reporting.history import (
    COARSE_STEP_S,
    FINE_STEP_S,
    History,
    HistoryStep,
    average_usage,
    pack_traffic,
    pack_usage,
    sum_counters,
)


def list_due_folds(history: History, now_s: float) -> list[list[HistoryStep]]:
    """Return the fine steps of each coarse step that has ended, and that they would improve."""
    fine_steps = history.list_steps(FINE_STEP_S)
    by_start: defaultdict[int, list[HistoryStep]] = defaultdict(list)
    for step in fine_steps:
        by_start[step.start_s - step.start_s % COARSE_STEP_S].append(step)
    return [
        steps
        for start_s, steps in by_start.items()
        if start_s + COARSE_STEP_S <= fine_steps[-1].start_s + FINE_STEP_S
        and history.is_wanted((COARSE_STEP_S, start_s), sum(s.covered_s for s in steps), now_s)
    ]


def fold_steps(steps: Sequence[HistoryStep]) -> HistoryStep:
    """Return the coarse step with the mean usage and the total requests of its fine steps."""
    node_ids = {id_ for step in steps for id_ in step.nodes.ids}
    service_ids = {id_ for step in steps for id_ in step.services.ids}
    traffic_ids = {id_ for step in steps for id_ in step.traffic.ids}
    return HistoryStep(
        step_s=COARSE_STEP_S,
        start_s=steps[0].start_s - steps[0].start_s % COARSE_STEP_S,
        covered_s=sum(step.covered_s for step in steps),
        nodes=pack_usage({id_: average_usage(steps, "nodes", id_) for id_ in node_ids}),
        services=pack_usage({id_: average_usage(steps, "services", id_) for id_ in service_ids}),
        traffic=pack_traffic({id_: sum_counters(steps, id_) for id_ in traffic_ids}),
    )

"""Format the output of `skep rollout status` and `skep rollout history`.

The API calls the stable (old) tasks and the canary (new) tasks the two *sides* of a rollout. A
side's *share* is its percentage of the traffic.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from datetime import datetime, timedelta

from skep.api.types.deploys.releases import StackRelease
from skep.api.types.deploys.rollouts import RolloutCheck, RolloutResult, RolloutSide, RolloutStatus
from skep.client.output.tables import format_table
from skep.client.times import format_time


def format_summary(status: RolloutStatus) -> str:
    """Return a rollout's status as one line."""
    if status.IsOutdated:
        return f"the last update started no rollout; before it: {status.Message}"
    notification = f"; notification {status.NotificationError}" if status.NotificationError else ""
    return format_state(status) + notification


def format_state(status: RolloutStatus) -> str:
    """Return a rollout's state and its old and new task counts."""
    return f"{status.Message}; running: {status.StableTasks} old, {status.NewTasks} new"


def format_metrics(sides: Sequence[RolloutSide], checks: Sequence[RolloutCheck]) -> Iterator[str]:
    """Yield the tables of traffic per side and of analysis checks, each after an empty line."""
    if sides:
        yield ""
        yield from format_table(_format_side_rows(sides))
    if checks:
        yield ""
        rows = [(check.Name, check.State, check.Message) for check in checks]
        yield from format_table([("CHECK", "STATE", "RESULT"), *rows])


def format_result(
    result: RolloutResult, releases: Mapping[int, StackRelease] | None = None
) -> Iterator[str]:
    """Yield the lines about a finished rollout. `releases` is keyed by the service's revision."""

    def name(number: int, image: str) -> str:
        if releases and number in releases:
            return releases[number].describe()
        return f"{number}{' of the service' if releases else ''} ({image.partition('@')[0]})"

    started, ended = map(datetime.fromisoformat, (result.StartedAt, result.EndedAt))
    duration = timedelta(seconds=max(round((ended - started).total_seconds()), 0))
    yield (
        f"{result.Strategy} from revision {name(result.StableRevision, result.StableImage)} "
        f"to {name(result.NewRevision, result.NewImage)}, started {format_time(result.StartedAt)}"
    )
    reason = f": {result.Reason}" if result.Reason else ""
    yield f"    {result.State} after {duration} at step {result.Step}/{result.StepCount}{reason}"
    for line in format_metrics(result.Sides, result.Checks):
        yield f"    {line}".rstrip()


def _format_side_rows(sides: Sequence[RolloutSide]) -> list[tuple[str, ...]]:
    has_request_metrics = sides[0].Requests is not None
    headings = (
        ("REQUESTS", "ERRORS", "P50", "P99") if has_request_metrics else ("CONNECTIONS", "FAILED")
    )
    rows: list[tuple[str, ...]] = [("SIDE", "WANTED", "MEASURED", *headings)]
    for side in sides:
        shares = f"{side.WantedShare} %", _format_quantity(side.MeasuredShare, "%")
        if has_request_metrics:
            # "Chosen" requests selected their side explicitly, rather than by weight.
            chosen_suffix = f" ({side.ChosenRequests} chosen)" if side.ChosenRequests else ""
            latencies = _format_quantity(side.P50Ms, "ms"), _format_quantity(side.P99Ms, "ms")
            requests = f"{side.Requests}{chosen_suffix}"
            rows.append((side.Side, *shares, requests, str(side.Errors), *latencies))
        else:
            rows.append((side.Side, *shares, str(side.Connections), str(side.Errors)))
    return rows


def _format_quantity(value: float | None, unit: str) -> str:
    return "-" if value is None else f"{round(value, 1):g} {unit}"

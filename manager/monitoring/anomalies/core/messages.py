"""Describe a burst of failed or slow requests."""

from __future__ import annotations

from typing import Final

from manager.monitoring.anomalies.core.baselines import ErrorBaseline, LatencyBaseline
from manager.monitoring.anomalies.core.bursts import CALM_S, Burst
from manager.reporting.finding import format_span
from skep.process.times import SECOND_NS

_PAST_AFTER_S: Final = 15.0


def describe_errors(
    burst: Burst, baseline: ErrorBaseline, started_s: float, outlier: str, now_s: float
) -> str:
    """Return the message of the finding `error-rate`."""
    message = _describe_burst(burst, ("have failed", "failed"), started_s, now_s)
    if baseline.rate is not None:
        message += f" (normally {_format_share(baseline.rate)})"
    return message + _describe_outlier(outlier)


def describe_latency(
    burst: Burst,
    baseline: LatencyBaseline,
    abandoned: int,
    started_s: float,
    outlier: str,
    now_s: float,
) -> str:
    """Return the message of the finding `slow-responses`."""
    limit = f"over {baseline.slow_ms} ms"
    message = _describe_burst(burst, (f"have taken {limit}", f"took {limit}"), started_s, now_s)
    message += f" (normally 95 % take up to {baseline.p95_ms} ms)"
    message += _describe_outlier(outlier)
    return (
        f"{message}; {abandoned} got no response before their clients gave up"
        if abandoned
        else message
    )


def _describe_burst(burst: Burst, verbs: tuple[str, str], started_s: float, now_s: float) -> str:
    subject = f"{_format_share(burst.share)} of its requests"
    # Good requests show the end sooner than silence does.
    if now_s - burst.last_s < (CALM_S if burst.calm_trials else _PAST_AFTER_S):
        return f"{subject} {verbs[0]} for {_format_seconds(now_s - started_s)}"
    return f"{subject} {verbs[1]} until {_format_seconds(now_s - burst.last_s)} ago"


def _describe_outlier(outlier: str) -> str:
    return outlier and f", most of them {outlier}"


def _format_share(share: float) -> str:
    return f"{round(100 * share, 0 if share >= 0.1 else 1):g} %"


def _format_seconds(seconds: float) -> str:
    return format_span(int(seconds * SECOND_NS))

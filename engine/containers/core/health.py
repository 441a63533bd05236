"""`HEALTHCHECK` rules: build a container's probe, and derive its health from the probe results.

Source:  Engine API 1.56, HealthConfig and Health; defaults and rules are Docker's.
"""

from __future__ import annotations

from collections.abc import Sequence
from enum import StrEnum

from msgspec import Struct
from msgspec.structs import replace

from skep.api.first_starts import START_PERIOD_NS, get_wait_limit_ns
from skep.api.http_check import HttpCheck, parse_http_check
from skep.api.types.containers import ContainerConfig
from skep.process.times import MINUTE_NS, SECOND_NS

NO_EXIT_CODE = -1
_DEFAULT_INTERVAL_NS = 30 * SECOND_NS
_DEFAULT_TIMEOUT_NS = 30 * SECOND_NS
_DEFAULT_START_INTERVAL_NS = 5 * SECOND_NS
_FIRST_EARLY_PROBE_NS = SECOND_NS // 10
_MAX_FIRST_START_INTERVAL_NS = 2 * MINUTE_NS  # a deploy must not reach its deadline
_DEFAULT_RETRIES = 3
_MAX_RESULTS = 5
_MAX_OUTPUT_BYTES = 4096
_DEFAULT_SHELL = ("/bin/sh", "-c")


class HealthStatus(StrEnum):
    """A container's health; `starting` until a probe succeeds or the retries are exhausted."""

    STARTING = "starting"
    HEALTHY = "healthy"
    UNHEALTHY = "unhealthy"


class Probe(Struct, frozen=True, kw_only=True):
    """A container's health check, with defaults applied; durations are in nanoseconds.

    http:  the request that the node sends in place of a command.
    starts_early:  in the start period, the pauses grow from 0.1 s to the start interval.
    first_start_ns:  the uptime until which new data is probed only at the regular interval.
    """

    command: list[str]
    http: HttpCheck | None = None
    interval_ns: int = _DEFAULT_INTERVAL_NS
    timeout_ns: int = _DEFAULT_TIMEOUT_NS
    start_period_ns: int = 0
    start_interval_ns: int = _DEFAULT_START_INTERVAL_NS
    retries: int = _DEFAULT_RETRIES
    starts_early: bool = False
    first_start_ns: int = 0


class ProbeResult(Struct, frozen=True, kw_only=True):
    """The result of one probe, with Unix timestamps. `exit_code` is -1 if it was killed."""

    start_ns: int
    end_ns: int
    exit_code: int
    output: str


class HealthState(Struct, frozen=True, kw_only=True):
    """The current health, the failing streak, and the last results, oldest first."""

    status: HealthStatus = HealthStatus.STARTING
    failing_streak: int = 0
    results: list[ProbeResult] = []


def build_probe(config: ContainerConfig) -> Probe | None:
    """Return a container's probe; None if the test is missing, `NONE` or of an unknown type."""
    check = config.Healthcheck
    test = (check and check.Test) or []
    command = _parse_test_command(test, config.Shell or _DEFAULT_SHELL)
    http = parse_http_check(test)
    if not check or not (command or http):
        return None
    return Probe(
        command=command,
        http=http,
        interval_ns=check.Interval or _DEFAULT_INTERVAL_NS,
        timeout_ns=check.Timeout or _DEFAULT_TIMEOUT_NS,
        start_period_ns=check.StartPeriod or 0,
        start_interval_ns=check.StartInterval or _DEFAULT_START_INTERVAL_NS,
        retries=check.Retries or _DEFAULT_RETRIES,
    )


def with_first_start_pace(probe: Probe, config: ContainerConfig) -> Probe:
    """Keep a stack's default start period from probing new data earlier than Compose does."""
    check = config.Healthcheck
    has_default_period = check and check.StartPeriod == START_PERIOD_NS and not check.StartInterval
    if not has_default_period:
        return probe
    return replace(probe, first_start_ns=get_wait_limit_ns(config.Labels or {}))


def _parse_test_command(test: Sequence[str], shell: Sequence[str]) -> list[str]:
    match test:
        case ["CMD", *args]:
            return list(args)
        case ["CMD-SHELL", *args] if args:
            return [*shell, *args]
        case _:
            return []


def next_probe_delay_ns(state: HealthState, probe: Probe, uptime_ns: int) -> int:
    """Return the time until the next probe of a container that has run for `uptime_ns`."""
    if state.status is HealthStatus.STARTING and uptime_ns < probe.start_period_ns:
        if (remaining_ns := probe.first_start_ns - uptime_ns) > probe.start_interval_ns:
            return min(probe.interval_ns, remaining_ns, _MAX_FIRST_START_INTERVAL_NS)
        early_ns = max(_FIRST_EARLY_PROBE_NS, uptime_ns // 2)
        return (
            min(early_ns, probe.start_interval_ns)
            if probe.starts_early
            else probe.start_interval_ns
        )
    return probe.interval_ns


def apply_result(
    state: HealthState, probe: Probe, result: ProbeResult, started_ns: int
) -> HealthState:
    """Return the health after a probe of a container that was started at `started_ns`.

    Failures do not count during the start period, until the first success.
    """
    results = [*state.results, result][-_MAX_RESULTS:]
    if result.exit_code == 0:
        return HealthState(status=HealthStatus.HEALTHY, results=results)
    is_in_start_period = (
        state.status is HealthStatus.STARTING
        and result.start_ns - started_ns < probe.start_period_ns
    )
    streak = state.failing_streak + (not is_in_start_period)
    is_unhealthy = streak >= probe.retries
    return HealthState(
        status=HealthStatus.UNHEALTHY if is_unhealthy else state.status,
        failing_streak=streak,
        results=results,
    )


def health_after_exit(state: HealthState | None) -> HealthState | None:
    """Return a stopped container's health state, which clients expect to be `unhealthy`."""
    return replace(state, status=HealthStatus.UNHEALTHY) if state is not None else None


def truncate_output(output: bytes) -> str:
    """Truncate a probe's output to 4096 bytes, appending "..." if it was longer."""
    text = output[:_MAX_OUTPUT_BYTES].decode(errors="replace")
    return f"{text}..." if len(output) > _MAX_OUTPUT_BYTES else text


def timeout_message(probe: Probe, output: bytes) -> str:
    """Return the output to record for a probe that timed out."""
    text = f"Health check exceeded timeout ({format_duration(probe.timeout_ns)})"
    return f"{text}: {truncate_output(output)}" if output else text


def format_duration(duration_ns: int) -> str:
    """Return a duration in Go's format: 1m30s, 1.5s, 300ms."""
    if duration_ns < SECOND_NS:
        return f"{duration_ns / 1_000_000:g}ms"
    minutes, rest_ns = divmod(duration_ns, MINUTE_NS)
    hours, minutes = divmod(minutes, 60)
    seconds = f"{rest_ns / SECOND_NS:.9f}".rstrip("0").rstrip(".")
    if hours:
        return f"{hours}h{minutes}m{seconds}s"
    return f"{minutes}m{seconds}s" if minutes else f"{seconds}s"

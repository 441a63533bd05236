"""Health check commands, and the status that follows from their results."""

from __future__ import annotations

import pytest

from engine.containers.core.health import (
    HealthState,
    HealthStatus,
    Probe,
    ProbeResult,
    apply_result,
    build_probe,
    format_duration,
    health_after_exit,
    next_probe_delay_ns,
    timeout_message,
    truncate_output,
    with_first_start_pace,
)
from skep.api.first_starts import START_PERIOD_NS, WAIT_LIMIT_LABEL
from skep.api.types.containers import ContainerConfig, HealthConfig

SECOND = 1_000_000_000
PROBE = Probe(command=["x"], retries=2)
WITH_START_PERIOD = Probe(command=["x"], retries=1, start_period_ns=10 * SECOND)


def result(exit_code: int, start_ns: int = 0) -> ProbeResult:
    """Return a result."""
    return ProbeResult(start_ns=start_ns, end_ns=start_ns + 1, exit_code=exit_code, output="")


@pytest.mark.parametrize(
    ("test", "shell", "command"),
    [
        (["CMD", "curl", "-f"], None, ["curl", "-f"]),
        (["CMD-SHELL", "exit 0"], None, ["/bin/sh", "-c", "exit 0"]),
        (["CMD-SHELL", "exit 0"], ["/bin/ash", "-ec"], ["/bin/ash", "-ec", "exit 0"]),
    ],
)
def test_cmd_and_cmd_shell_become_the_probe_command(
    test: list[str], shell: list[str] | None, command: list[str]
) -> None:
    """Engine API, HealthConfig.Test; the image's shell runs CMD-SHELL."""
    probe = build_probe(ContainerConfig(Healthcheck=HealthConfig(Test=test), Shell=shell))

    assert probe is not None
    assert command == probe.command


@pytest.mark.parametrize("test", [[], ["NONE"], ["CMD"], ["CMD-SHELL"], ["NOSUCH", "x"]])
def test_no_probe_without_a_command(test: list[str]) -> None:
    """NONE and invalid tests disable the health check."""
    assert build_probe(ContainerConfig(Healthcheck=HealthConfig(Test=test))) is None
    assert build_probe(ContainerConfig()) is None


def test_zero_means_the_default() -> None:
    probe = build_probe(ContainerConfig(Healthcheck=HealthConfig(Test=["CMD", "x"], Interval=0)))

    assert probe == Probe(
        command=["x"],
        interval_ns=30 * SECOND,
        timeout_ns=30 * SECOND,
        start_period_ns=0,
        start_interval_ns=5 * SECOND,
        retries=3,
    )


def test_consecutive_failures_make_unhealthy_and_one_success_healthy() -> None:
    """Any exit code but 0 is a failure."""
    once = apply_result(HealthState(), PROBE, result(1), 0)
    twice = apply_result(once, PROBE, result(-1), 0)
    again = apply_result(twice, PROBE, result(0), 0)

    observed = [(item.status, item.failing_streak) for item in (once, twice, again)]
    expected = [(HealthStatus.STARTING, 1), (HealthStatus.UNHEALTHY, 2), (HealthStatus.HEALTHY, 0)]
    assert observed == expected


def test_start_period_ignores_failures_until_the_first_success() -> None:
    """Engine API, StartPeriod."""
    excused = apply_result(HealthState(), WITH_START_PERIOD, result(1, 5 * SECOND), 0)
    late = apply_result(excused, WITH_START_PERIOD, result(1, 10 * SECOND), 0)
    was_healthy = apply_result(
        HealthState(status=HealthStatus.HEALTHY), WITH_START_PERIOD, result(1, SECOND), 0
    )

    assert excused.failing_streak == 0
    assert late.status is was_healthy.status is HealthStatus.UNHEALTHY


def test_start_interval_applies_only_while_starting_in_the_start_period() -> None:
    healthy = HealthState(status=HealthStatus.HEALTHY)

    assert next_probe_delay_ns(HealthState(), WITH_START_PERIOD, 0) == 5 * SECOND
    assert next_probe_delay_ns(HealthState(), WITH_START_PERIOD, 10 * SECOND) == 30 * SECOND
    assert next_probe_delay_ns(healthy, WITH_START_PERIOD, 0) == 30 * SECOND


def test_the_last_five_results_are_kept() -> None:
    """Oldest first."""
    state = HealthState()
    for number in range(7):
        state = apply_result(state, PROBE, result(number), 0)

    assert [item.exit_code for item in state.results] == [2, 3, 4, 5, 6]


def test_exited_container_is_unhealthy() -> None:
    """A container without a health check has no health status."""
    ended = health_after_exit(HealthState(status=HealthStatus.HEALTHY))

    assert ended is not None
    assert ended.status is HealthStatus.UNHEALTHY
    assert health_after_exit(None) is None


def test_output_is_truncated_to_4096_bytes() -> None:
    """Invalid UTF-8 is replaced."""
    assert truncate_output(b"a" * 4096) == "a" * 4096
    assert truncate_output(b"a" * 4097) == "a" * 4096 + "..."
    assert truncate_output(b"\xff") == "\ufffd"


@pytest.mark.parametrize(
    ("span_ns", "text"),
    [
        (300_000_000, "300ms"),
        (1_500_000, "1.5ms"),
        (SECOND, "1s"),
        (1_500_000_000, "1.5s"),
        (90 * SECOND, "1m30s"),
        (3600 * SECOND, "1h0m0s"),
    ],
)
def test_durations_are_formatted_as_in_go(span_ns: int, text: str) -> None:
    assert text == format_duration(span_ns)
    message = timeout_message(Probe(command=["x"], timeout_ns=span_ns), b"")
    assert message == f"Health check exceeded timeout ({text})"


def test_early_probes_slow_down_to_the_start_interval() -> None:
    probe = Probe(command=["x"], start_period_ns=60 * SECOND, starts_early=True)

    delays = [next_probe_delay_ns(HealthState(), probe, s * SECOND) for s in (0, 2, 30, 60)]

    assert delays == [SECOND // 10, SECOND, 5 * SECOND, 30 * SECOND]


@pytest.mark.parametrize(
    ("is_new", "settings", "delay_s"),
    [
        (True, {}, 30),
        (True, {"Interval": 3600 * SECOND}, 120),
        (True, {"StartInterval": SECOND}, 1),
        (True, {"StartPeriod": 60 * SECOND}, 5),
        (False, {}, 5),
    ],
)
def test_default_start_period_does_not_probe_new_data_early(is_new, settings, delay_s) -> None:
    check = HealthConfig(Test=["CMD", "x"], **{"StartPeriod": START_PERIOD_NS, **settings})
    config = ContainerConfig(Healthcheck=check, Labels={WAIT_LIMIT_LABEL: "300s"} if is_new else {})

    probe = with_first_start_pace(build_probe(config), config)

    assert next_probe_delay_ns(HealthState(), probe, 0) == delay_s * SECOND


@pytest.mark.parametrize(("uptime_s", "delay_s"), [(0, 30), (30, 10), (40, 5)])
def test_new_data_is_probed_at_the_start_interval_after_its_limit(uptime_s, delay_s) -> None:
    check = HealthConfig(Test=["CMD", "x"], StartPeriod=START_PERIOD_NS)
    config = ContainerConfig(Healthcheck=check, Labels={WAIT_LIMIT_LABEL: "40s"})

    probe = with_first_start_pace(build_probe(config), config)

    assert next_probe_delay_ns(HealthState(), probe, uptime_s * SECOND) == delay_s * SECOND

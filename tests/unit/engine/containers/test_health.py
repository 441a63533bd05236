"""Health checks: scheduling, results and events."""

from __future__ import annotations

import asyncio
import errno
from pathlib import Path
from types import SimpleNamespace

import pytest
from msgspec.structs import replace

from engine.containers.core.container_state import Status
from engine.containers.core.health import HealthState, HealthStatus
from engine.containers.health import list_probe_problems, watch_health
from engine.runtime.core.mount_record import MountRecord
from engine.runtime.core.runtime_errors import RuntimeFailed
from skep.api.compatibility import CompatibilityLevel
from skep.api.errors import Internal
from skep.api.http_check import HttpCheck
from skep.api.types.containers import ContainerConfig, HealthConfig
from tests.fakes.container_io import CONTAINER_ID, ContainerHarness

CHECK = HealthConfig(
    Test=["CMD", "probe"], Interval=10_000_000_000, Timeout=2_000_000_000, Retries=1
)


@pytest.fixture
async def harness(tmp_path: Path) -> ContainerHarness:
    """Return a harness with a running container that has a health check."""
    harness = ContainerHarness(tmp_path)
    record = harness.add(config=ContainerConfig(Healthcheck=CHECK))
    harness.store.set(replace(record, health=HealthState()))
    watch_health(harness.env, harness.store.get(CONTAINER_ID))
    await _settle()
    return harness


async def _settle() -> None:
    for _ in range(30):
        await asyncio.sleep(0)


async def pass_time(harness: ContainerHarness, seconds: float) -> None:
    """Advance the clock, and let the woken tasks run."""
    harness.clock.advance(seconds)
    await _settle()


def health(harness: ContainerHarness) -> HealthState:
    """Return the container's health."""
    state = harness.store.get(CONTAINER_ID).health
    assert state is not None
    return state


async def end_probe(harness: ContainerHarness, exit_code: int, output: bytes = b"") -> None:
    """Make the newest probe exit."""
    directory = harness.monitor.execs[-1].directory
    harness.monitor.streams[directory][0].output(1, output)
    harness.monitor.exit(directory, exit_code)
    await _settle()


async def test_first_probe_runs_after_one_interval(harness: ContainerHarness) -> None:
    """As in Docker, no probe runs at the start."""
    await pass_time(harness, 9)
    before = len(harness.monitor.execs)
    await pass_time(harness, 1)

    assert (before, len(harness.monitor.execs)) == (0, 1)


async def test_success_publishes_healthy_once(harness: ContainerHarness) -> None:
    """Clients wait for the event; inspect shows the probe's output."""
    for _ in range(2):
        await pass_time(harness, 10)
        await end_probe(harness, 0, b"fine")

    assert health(harness).status is HealthStatus.HEALTHY
    assert [result.output for result in health(harness).results] == ["fine", "fine"]
    assert harness.events.actions.count("health_status: healthy") == 1
    assert harness.events.actions[:3] == ["exec_create: probe", "exec_start: probe", "exec_die"]


async def test_probe_is_killed_at_its_timeout(harness: ContainerHarness) -> None:
    """The timeout counts as a failure, with Docker's message."""
    await pass_time(harness, 10)
    await pass_time(harness, 2)
    killed = len(harness.runtime.killed)
    await end_probe(harness, 137)

    assert killed == 1
    assert health(harness).status is HealthStatus.UNHEALTHY
    assert health(harness).results[0].output == "Health check exceeded timeout (2s)"


@pytest.mark.parametrize(
    "failure",
    [
        Internal("the monitor did not start in time"),
        OSError(errno.EMFILE, "Too many open files"),
        RuntimeFailed("write /run/skep/pid: no space left on device", 126),
        RuntimeFailed("runc: executable file not found in $PATH", 128),
    ],
)
async def test_probe_that_the_node_cannot_start_is_the_nodes_problem(harness, failure) -> None:
    await pass_time(harness, 10)
    await end_probe(harness, 0)
    before = health(harness)

    for seconds in (10, 3):
        harness.monitor.failure = failure
        await pass_time(harness, seconds)

    assert health(harness) == before
    assert [problem.reason for problem in list_probe_problems(harness.env)] == ["check-failed"]

    harness.monitor.failure = None
    await pass_time(harness, 3)
    await end_probe(harness, 1)

    assert health(harness).status is HealthStatus.UNHEALTHY
    assert list_probe_problems(harness.env) == []


async def test_probe_whose_exit_code_is_lost_leaves_the_health(harness) -> None:
    await pass_time(harness, 10)
    await end_probe(harness, None)

    assert health(harness) == HealthState()


async def test_probe_that_ended_while_the_daemon_stood_still_has_not_timed_out(harness) -> None:
    await pass_time(harness, 10)
    directory = harness.monitor.execs[-1].directory
    (unread_stream,) = harness.monitor.streams.pop(directory)
    harness.monitor.exit(directory, 0)

    await pass_time(harness, 60)
    unread_stream.end()
    await _settle()

    assert health(harness).status is HealthStatus.HEALTHY


async def test_unreadable_container_fails_its_probe(harness) -> None:
    harness.monitor.failure = Internal("cannot read /etc/passwd of the container")
    harness.monitor.failure.__cause__ = OSError(errno.EIO, "Input/output error")

    await pass_time(harness, 10)

    assert health(harness).status is HealthStatus.UNHEALTHY


async def test_command_that_the_image_lacks_is_a_failure(harness: ContainerHarness) -> None:
    """The runtime's error becomes the probe's output."""
    harness.monitor.failure = RuntimeFailed("no such program", 127)

    await pass_time(harness, 10)

    assert health(harness).status is HealthStatus.UNHEALTHY
    assert health(harness).results[0].output == "no such program"


async def test_paused_container_is_not_probed(harness: ContainerHarness) -> None:
    """Probing resumes after unpause."""
    harness.set_status(Status.PAUSED)
    await pass_time(harness, 10)
    while_frozen = len(harness.monitor.execs)
    harness.set_status(Status.RUNNING)
    await pass_time(harness, 10)

    assert (while_frozen, len(harness.monitor.execs)) == (0, 1)


async def test_result_is_discarded_if_the_container_was_paused(harness: ContainerHarness) -> None:
    """The probe was frozen with the container."""
    await pass_time(harness, 10)
    harness.set_status(Status.PAUSED)
    await end_probe(harness, 1)

    assert health(harness) == HealthState()


async def test_probing_stops_when_the_container_exits(harness: ContainerHarness) -> None:
    """The next run gets a new health task."""
    harness.exit()
    await pass_time(harness, 10)
    await pass_time(harness, 10)

    assert harness.monitor.execs == []
    watch = harness.tracker.get_or_create(CONTAINER_ID).health_task
    assert watch is not None
    assert watch.done()


async def test_status_is_on_disk_before_clients_see_it(harness: ContainerHarness) -> None:
    """A killed daemon must not restart with an older status than it reported."""
    observed = []
    harness.records.on_apply = lambda: observed.append(
        (health(harness).status, harness.events.actions[-1])
    )

    await pass_time(harness, 10)
    await end_probe(harness, 0)

    assert observed == [(HealthStatus.STARTING, "exec_die")]
    assert health(harness).status is HealthStatus.HEALTHY


async def test_probing_continues_on_a_full_disk(harness: ContainerHarness) -> None:
    harness.records.is_failing = True

    for exit_code, status in ((0, HealthStatus.HEALTHY), (1, HealthStatus.UNHEALTHY)):
        await pass_time(harness, 10)
        await end_probe(harness, exit_code)

        assert status is health(harness).status


@pytest.mark.parametrize(
    ("case", "probe_count"),
    [("task", 1), ("container", 0), ("data", 0), ("start interval", 0), ("old level", 0)],
)
async def test_only_a_task_without_data_is_probed_early(tmp_path, case, probe_count) -> None:
    harness = ContainerHarness(tmp_path)
    if case == "old level":
        harness.env.settings.compatibility_level = CompatibilityLevel.V0_3
    pace_ns = 3_000_000_000 if case == "start interval" else 0
    config = ContainerConfig(
        Healthcheck=replace(CHECK, StartPeriod=60_000_000_000, StartInterval=pace_ns),
        Labels={} if case == "container" else {"com.docker.swarm.task": ""},
    )
    record = harness.add(config=config)
    mount = MountRecord(kind="volume", destination="/data", read_only=case != "data")
    state = replace(record.state, started_ns=harness.clock.now_ns())
    harness.store.set(replace(record, state=state, mounts=[mount], health=HealthState()))
    watch_health(harness.env, harness.store.get(CONTAINER_ID))
    await _settle()

    await pass_time(harness, 0.2)

    assert len(harness.monitor.execs) == probe_count


async def test_jump_of_the_clock_does_not_end_the_start_period(tmp_path) -> None:
    harness = ContainerHarness(tmp_path)
    check = replace(CHECK, StartPeriod=60_000_000_000)
    record = harness.add(config=ContainerConfig(Healthcheck=check))
    state = replace(record.state, started_ns=harness.clock.now_ns())
    harness.store.set(replace(record, state=state, health=HealthState()))
    watch_health(harness.env, harness.store.get(CONTAINER_ID))
    await _settle()

    harness.clock.wall_offset_s = 900
    await pass_time(harness, 10)
    await end_probe(harness, 1)

    assert (health(harness).status, len(health(harness).results)) == ("starting", 1)


async def watch_path(tmp_path, list_listeners):
    harness = ContainerHarness(tmp_path)
    harness.env.networks.links = SimpleNamespace(list_listeners=list_listeners)
    check = HealthConfig(Test=HttpCheck(80, "localhost", "/up").to_test(), Retries=1)
    record = harness.add(config=ContainerConfig(Healthcheck=check))
    harness.store.set(replace(record, health=HealthState(), sandbox_key="web"))
    watch_health(harness.env, harness.store.get(CONTAINER_ID))
    for seconds in (0, 30, 30):
        await pass_time(harness, seconds)
    return harness


async def test_silent_health_path_is_unhealthy_after_the_timeout(tmp_path):
    harness = await watch_path(tmp_path, lambda _: asyncio.Event().wait())

    assert (health(harness).status, harness.monitor.execs) == (HealthStatus.UNHEALTHY, [])
    assert health(harness).results[0].output == "Health check exceeded timeout (30s)"


async def test_fault_of_the_node_leaves_a_health_path_unknown(tmp_path):
    async def fail(_key):
        raise OSError(errno.EMFILE, "Too many open files")

    harness = await watch_path(tmp_path, fail)

    assert health(harness) == HealthState()
    assert "too many open files" in list_probe_problems(harness.env)[0].message

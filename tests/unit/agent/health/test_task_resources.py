"""Full volumes and killed processes in running tasks."""

import os
import threading
from pathlib import Path

import pytest
from msgspec.structs import replace

from agent.health import task_resources
from agent.health.task_resources import TaskResourceMonitor
from agent.host.core.disk_space import DiskSpace
from skep.process.times import HOUR_NS
from tests.unit.engine.containers.conftest import daemon
from tests.unit.engine.containers.lifecycle import run_container

__all__ = ["daemon"]


@pytest.fixture
def monitor(daemon, tmp_path):
    return TaskResourceMonitor(daemon.env, tmp_path)


async def test_shortage_has_hysteresis_and_keeps_its_report_stable(monitor, monkeypatch):
    reports = []
    for free_bytes in (500, 50, 0, 12, 50, 120, 500):
        spaces = {("t1", "/data"): DiskSpace(1000, free_bytes)}
        monkeypatch.setattr(task_resources, "_read_spaces", lambda *_, spaces=spaces: spaces)
        await monitor.check()
        reports.append(monitor.list_problems())

    faults = [problems[0].fault.removeprefix("volume-") if problems else "" for problems in reports]
    assert faults == ["", "low", "full", "full", "low", "low", ""]
    assert reports[2] == reports[3]


async def test_file_system_that_hangs_blocks_only_one_thread(monitor, monkeypatch):
    released, calls = threading.Event(), []

    def hang(*_):
        calls.append(None)
        released.wait()
        return {}

    monkeypatch.setattr(task_resources, "_read_spaces", hang)
    with monkeypatch.context() as patch:
        patch.setattr(task_resources, "_READ_TIMEOUT_S", 0)
        problems = [*await monitor.check(), *await monitor.check()]
    released.set()

    assert [problem.reason for problem in problems] == ["check-failed"] * 2
    assert (await monitor.check(), len(calls)) == ([], 1)


async def test_kill_is_reported_for_an_hour(daemon, monitor):
    record = daemon.store.get(await run_container(daemon))
    config = replace(record.config, Labels={"com.docker.swarm.task.id": "t1"})
    state = replace(record.state, oom_killed=True)
    await daemon.store.put(replace(record, config=config, state=state))
    tracked = daemon.env.tracker.get_or_create(record.id)
    tracked.oom_killed_ns = daemon.env.clock.now_ns()

    await monitor.check()
    (problem,) = monitor.list_problems()
    tracked.oom_killed_ns -= HOUR_NS
    await monitor.check()

    assert (problem.task_id, problem.fault, monitor.list_problems()) == ("t1", "out-of-memory", [])


def test_mounts_on_the_data_disk_and_missing_mounts_are_skipped(tmp_path):
    mounts = {"t1": (os.getpid(), [str(tmp_path), str(tmp_path / "missing")])}

    assert task_resources._read_spaces(mounts, tmp_path) == {}
    assert [*task_resources._read_spaces(mounts, Path("/proc"))] == [("t1", str(tmp_path))]

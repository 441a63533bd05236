"""The node's own view of its managers and peers."""

import asyncio

from agent.health.diagnosis import DiagnosisEnv, diagnose
from agent.health.monitor import HealthMonitor
from skep.api.errors import Unavailable
from skep.api.types.monitoring.node_health import BrokenPath, PathFault
from tests.fakes.clock import FakeClock

CLOSED = BrokenPath(node_id="n2", address="10.0.0.2", fault=PathFault.BLOCKED, port=4789)


async def check_port(address):
    if address.startswith("refusing"):
        raise Unavailable("connection refused")
    if address.startswith("silent"):
        await asyncio.Event().wait()


async def list_problems(health, *managers, session_error="", is_refused=False):
    clock = FakeClock()
    env = DiagnosisEnv(
        health=health,
        clock=clock,
        address="10.0.0.1",
        manager_addresses=managers,
        check_port=check_port,
        session_error=session_error,
        is_refused=is_refused,
    )
    task = asyncio.create_task(diagnose(env, should_probe_paths=True))
    while not task.done():
        for _ in range(10):
            await asyncio.sleep(0)
        clock.advance(0.5)
    return [f"{problem.reason}: {problem.message}" for problem in task.result()]


async def test_each_manager_whose_port_is_closed_is_named():
    health = HealthMonitor(FakeClock())

    refusing, silent = await list_problems(health, "open:2377", "refusing:2377", "silent:4000")

    assert "the manager at refusing:2377 (connection refused)" in refusing
    assert "the manager at silent:4000 (no answer)" in silent
    assert "open TCP port 4000" in silent


async def test_tunnels_are_probed_before_they_are_reported():
    health, broken = HealthMonitor(FakeClock()), []

    async def probe():
        broken.append(CLOSED)

    health.set_path_source(lambda: broken, probe)
    health.hostnames = {"n2": "node2"}

    assert await list_problems(health) == [
        "path-blocked: this node (10.0.0.1) cannot reach node2 (10.0.0.2): the machines answer, "
        "but their tunnel does not: open UDP port 4789 in both directions"
    ]


async def test_removed_node_is_not_told_to_open_ports():
    health = HealthMonitor(FakeClock())
    health.set_path_source(lambda: [CLOSED], lambda: asyncio.sleep(0))

    problems = await list_problems(health, session_error="removed", is_refused=True)

    assert problems == [
        "no-session: it has no session with the leader, and gets no changes: removed"
    ]


async def test_failed_probe_hides_no_other_problem():
    health = HealthMonitor(FakeClock())

    async def probe():
        raise OSError("no socket")

    health.set_path_source(lambda: [CLOSED], probe)

    problems = await list_problems(health, "refusing:2377")

    reasons = [problem.partition(":")[0] for problem in problems]
    assert reasons == ["manager-unreachable", "path-blocked", "check-failed"]

"""A fault in a node's optional work leaves its heartbeats, tasks and manager running."""

from __future__ import annotations

import asyncio
from dataclasses import replace
from functools import partial

import msgspec
import pytest

from agent.executor.core.assignments import AssignmentsMessage
from agent.hooks import HeartbeatHooks, Hooks
from agent.swarm.bootstrap import ResumeSwarm
from agent.swarm.core.swarm_status import ManagerPhase
from skep.api.errors import Internal, Unavailable
from skep.api.types.networking.overlay import OverlayUpdate
from skep.api.types.tasks import TaskState
from tests.fakes.certificates import FakeCertificates
from tests.fakes.dispatchers import FakeManager, session_message
from tests.support.waiting import run_ready_tasks, step_until
from tests.unit.agent.swarm.node_harness import MANAGER, MEMBER, NodeHarness
from tests.unit.agent.tasks.harness import TASK


def create_manager_node(change_hooks=list) -> NodeHarness:
    harness = NodeHarness(MEMBER, FakeCertificates(on_disk=MANAGER), change_hooks=change_hooks)
    harness.file.has_log = True
    harness.certificates.roots = b"roots"  # a changed description would register again
    harness.leader.messages.put_nowait(session_message(role=MANAGER))
    return harness


def list_loop_names() -> list[str]:
    features, link = [], FakeManager().link()
    create_manager_node(lambda hooks: features.extend(hooks) or hooks)
    return [name for hooks in features for name in (*hooks.loops, *hooks.session_loops(link))]


class Fault:
    """Makes one loop raise once, while it runs."""

    def __init__(self, name: str, error: Exception) -> None:
        self.name, self.error = name, error
        self.trigger, self.starts = asyncio.Event(), 0

    def inject(self, features: list[Hooks]) -> list[Hooks]:
        return [
            replace(
                hooks,
                loops=self._wrap(hooks.loops),
                session_loops=lambda link, hooks=hooks: self._wrap(hooks.session_loops(link)),
            )
            for hooks in features
        ]

    async def run(self, loop, *arguments) -> None:
        self.starts += 1
        if self.starts > 1:
            await loop(*arguments)
        async with asyncio.TaskGroup() as group:
            group.create_task(loop(*arguments))
            await self.trigger.wait()
            raise self.error

    def _wrap(self, loops):
        return {n: partial(self.run, loop) if n == self.name else loop for n, loop in loops.items()}


async def pass_seconds(harness: NodeHarness, seconds: int) -> None:
    for _ in range(seconds):
        await run_ready_tasks()
        harness.clock.advance(1)
    await run_ready_tasks()


def list_reported_problems(harness: NodeHarness) -> list[tuple[str, str]]:
    problems = harness.leader.health_reports[-1].problems if harness.leader.health_reports else ()
    return [(problem.reason, problem.message.partition(",")[0]) for problem in problems]


async def assert_node_works(harness: NodeHarness, registrations: int = 1) -> None:
    heartbeats = len(harness.leader.heartbeats)
    task = msgspec.structs.replace(TASK, NodeID="self")
    harness.leader.assignment_messages.put_nowait(AssignmentsMessage(items=(task,)))
    await pass_seconds(harness, 12)

    assert len(harness.leader.heartbeats) > heartbeats
    assert harness.leader.reports[-1][task.ID].State is TaskState.RUNNING
    assert len(harness.leader.registrations) == registrations
    assert (harness.node.status.manager, harness.node.status.error) == (ManagerPhase.SERVING, "")
    assert (len(harness.launcher.launched), harness.failures) == (1, [])


@pytest.mark.parametrize("name", list_loop_names())
async def test_failed_loop_restarts_and_is_reported_while_the_node_keeps_working(name):
    fault = Fault(name, KeyError("bug"))
    harness = create_manager_node(fault.inject)
    async with harness.running(ResumeSwarm()) as node:
        await node.wait_ready()
        await pass_seconds(harness, 1)

        fault.trigger.set()

        await assert_node_works(harness)
    assert fault.starts == 2
    assert list_reported_problems(harness) == [
        ("loop-failed", f"its {name} loop failed with KeyError")
    ]


async def test_failed_renewal_of_the_certificate_restarts_while_the_node_keeps_working():
    fault, harness = Fault("", OSError()), create_manager_node()
    harness.certificates.run_renewal = partial(fault.run, harness.certificates.run_renewal)
    async with harness.running(ResumeSwarm()) as node:
        await node.wait_ready()

        fault.trigger.set()

        await assert_node_works(harness)
    assert fault.starts == 2


async def test_lost_stream_is_opened_again_within_the_session():
    fault = Fault("overlay updates", Unavailable("the stream was reset"))
    harness = create_manager_node(fault.inject)
    async with harness.running(ResumeSwarm()) as node:
        await node.wait_ready()
        await pass_seconds(harness, 1)

        fault.trigger.set()

        await assert_node_works(harness)
        harness.leader.overlay_updates.put_nowait(OverlayUpdate(is_complete=True, sequence=1))
        await step_until(lambda: harness.leader.confirmed == [1])
    assert list_reported_problems(harness) == []


@pytest.mark.parametrize("hook", ["schedule", "fill", "on_response"])
async def test_failing_part_of_each_heartbeat_stops_none(hook):
    broken = Hooks(heartbeat=HeartbeatHooks("sample", **{hook: lambda _: 1 / 0}))
    harness = create_manager_node(lambda hooks: [broken, *hooks])
    async with harness.running(ResumeSwarm()) as node:
        await node.wait_ready()

        await assert_node_works(harness)

    assert list_reported_problems(harness) == [
        ("loop-failed", "its sample loop failed with ZeroDivisionError")
    ]


async def test_bug_in_the_assignments_ends_only_the_session():
    fault = Fault("", KeyError())

    def inject(features):
        return [
            replace(hooks, vital_session_loop=partial(fault.run, hooks.vital_session_loop))
            if hooks.vital_session_loop
            else hooks
            for hooks in features
        ]

    harness = create_manager_node(inject)
    async with harness.running(ResumeSwarm()) as node:
        await node.wait_ready()

        fault.trigger.set()
        await pass_seconds(harness, 1)
        harness.leader.messages.put_nowait(session_message(role=MANAGER))

        await assert_node_works(harness, registrations=2)
    assert harness.leader.registrations[1].previous_session_id == "s1"
    assert list_reported_problems(harness) == [
        ("loop-failed", "its session loop failed with KeyError")
    ]


async def test_vital_loop_that_fails_makes_the_daemon_exit():
    fault = Fault("", RuntimeError("bug"))
    vital = Hooks(vital_loop=partial(fault.run, asyncio.Event().wait))
    harness = create_manager_node(lambda hooks: [*hooks, vital])
    async with harness.running(ResumeSwarm()) as node:
        await node.wait_ready()

        fault.trigger.set()

        await step_until(lambda: harness.failures)
    assert harness.failures == ["bug"]


async def test_vital_loop_that_fails_at_the_start_leaves_the_daemon_to_show_the_error():
    """A restart would meet the same damaged file, and nobody could make the node leave."""

    async def open_database():
        raise Internal("tasks.db is damaged")

    harness = create_manager_node(lambda hooks: [*hooks, Hooks(vital_loop=open_database)])
    async with harness.running(ResumeSwarm()) as node:
        await step_until(lambda: node.status.error)

        assert (node.status.error, harness.failures) == ("tasks.db is damaged", [])


async def test_error_while_the_node_stops_does_not_make_the_daemon_exit():
    """`docker swarm leave` stops the node, also on a full disk."""

    async def fail_to_close():
        try:
            await asyncio.Event().wait()
        finally:
            raise Internal("the disk is full")

    harness = create_manager_node(lambda hooks: [*hooks, Hooks(vital_loop=fail_to_close)])
    async with harness.running(ResumeSwarm()) as node:
        await node.wait_ready()
    await run_ready_tasks()

    assert (node.status.error, harness.failures) == ("the disk is full", [])


async def test_unexpected_error_in_the_managers_launch_keeps_its_raft_log():
    harness = create_manager_node()
    async with harness.running(ResumeSwarm()) as node:
        await node.wait_ready()

        async def fail(_arguments):
            raise MemoryError

        harness.launcher.launch = fail
        harness.launcher.launched[0][1].exit(-9)
        await pass_seconds(harness, 2)

    assert "clear manager" not in harness.file.history
    assert harness.failures == ["MemoryError"]

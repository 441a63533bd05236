"""Crash loops cause neither a busy loop nor a growing history, under any restart policy."""

from __future__ import annotations

from collections import Counter

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from manager.orchestrator.core.actions import CreateTask
from manager.orchestrator.core.draft import get_slot_key
from manager.orchestrator.core.omitted_slots import SlotKey
from manager.state.objects.task import Task
from skep.api.types.services import ServiceMode
from skep.api.types.tasks import RestartPolicy, TaskState
from skep.process.times import SECOND_NS
from tests.support.examples import scaled
from tests.unit.manager.orchestrator.core.world import GLOBAL, World, replicas, spec

S = TaskState
DURATION_S = 60
# Per slot in a minute: a few immediate restarts, those of the growing back-off, and then about one
# every five seconds.
MAX_TASKS_PER_SLOT = 15 + DURATION_S // 4

POLICIES = st.builds(
    RestartPolicy,
    Condition=st.sampled_from(["any", "on-failure"]),
    Delay=st.sampled_from([0, 10**6, SECOND_NS, 7 * SECOND_NS]),
    MaxAttempts=st.sampled_from([0, 0, 1, 4]),
    Window=st.sampled_from([0, 0, 30 * SECOND_NS]),
)


class CrashLoop:
    """A world whose tasks all fail on start, with the number of created tasks by slot."""

    def __init__(self, mode: ServiceMode, policy: RestartPolicy, limit: int) -> None:
        self.world = World(spec(mode, restart=policy), history_limit=limit)
        self.world.fails = lambda _: True
        self.created: Counter[SlotKey] = Counter()
        self.reconciliations = 0

    def run_for(self, duration_s: int) -> None:
        """Run all components whenever something is due; each round takes 10 ms."""
        end_ns = self.world.now_ns + duration_s * SECOND_NS
        while self.world.now_ns < end_ns:
            before = dict(self.world.tasks)
            for action in self.world.orchestrate():
                if isinstance(action, CreateTask):
                    self.created[get_slot_key(action.task)] += 1
            self.reconciliations += 1
            self.world.schedule()
            for task_id in list(self.world.tasks):
                self.world.step_agent(task_id)
            self.world.reap()
            self.world.pass_time(0.01)
            if before == self.world.tasks:
                if not self.world.wake_ns:
                    return
                self.world.now_ns = max(self.world.wake_ns, self.world.now_ns)

    def ended(self) -> Counter[SlotKey]:
        """Return how many ended tasks are stored, by slot."""
        return Counter(map(get_slot_key, filter(_has_ended, self.world.tasks.values())))


def _has_ended(task: Task) -> bool:
    return task.status.State > S.RUNNING


@pytest.mark.slow
@settings(max_examples=scaled(30))
@given(
    mode=st.one_of(st.just(GLOBAL), st.integers(1, 4).map(replicas)),
    policy=POLICIES,
    limit=st.integers(0, 4),
)
def test_crash_loop_backs_off_and_keeps_a_bounded_history(
    mode: ServiceMode, policy: RestartPolicy, limit: int
) -> None:
    crashes = CrashLoop(mode, policy, limit)

    crashes.run_for(DURATION_S)

    assert crashes.created
    for slot, created in crashes.created.items():
        assert created <= MAX_TASKS_PER_SLOT, slot
        if policy.MaxAttempts and not policy.Window:
            assert created == 1 + policy.MaxAttempts
    retained = max(limit, (policy.MaxAttempts or 0) + 1) if limit else 0
    assert all(count <= retained + 2 for count in crashes.ended().values())
    assert len(crashes.world.tasks) <= len(crashes.created) * (retained + 3)
    # No idle reconciliations: a task's whole life takes about ten.
    assert crashes.reconciliations <= 12 * sum(crashes.created.values()) + 20


def test_service_recovers_when_the_crashes_stop() -> None:
    crashes = CrashLoop(replicas(2), RestartPolicy(Delay=0), 2)
    crashes.run_for(DURATION_S)

    crashes.world.fails = lambda _: False
    crashes.world.settle()

    assert crashes.world.slots() == [1, 2]

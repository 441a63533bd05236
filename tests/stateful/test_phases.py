"""The usual stack, db <- migrate <- web, in any sequence of deploys, rollbacks and faults."""

from __future__ import annotations

import sys
from contextlib import suppress
from itertools import count

import pytest
from hypothesis import settings
from hypothesis import strategies as st
from hypothesis.stateful import (
    RuleBasedStateMachine,
    invariant,
    precondition,
    rule,
    run_state_machine_as_test,
)
from msgspec.structs import replace

from manager.stacks.core.refusals import StackRefused
from manager.stacks.manual_rollback import roll_back_stack
from skep.api.access.principal import SYSTEM
from skep.api.errors import NotFound
from skep.api.types.deploys.stacks import DeployState, StackRollbackRequest
from skep.api.types.tasks import TaskState
from tests.stateful import invariants
from tests.stateful.cluster import NODES
from tests.stateful.invariants import image_of
from tests.stateful.specs import with_container
from tests.support.examples import scaled
from tests.unit.manager.stacks.harness import Shop
from tests.unit.manager.stacks.releases import app

pauses = st.sampled_from([0, 0.3, 2, 8, 40])
is_idle = precondition(lambda self: self.shop.revision.State.is_final)


class PhasesMachine(RuleBasedStateMachine):
    """Each deploy has images of its own, so that a task's image names the deploy."""

    def __init__(self) -> None:
        super().__init__()
        self.shop = Shop()
        self.numbers = count(1)
        self.shop.deploy(app("app:0", migration="migrate:0", key=b"0"))
        self.database = "db1"
        self.runs = {task.id: task for task in self.shop.view.tasks if task.job_iteration == 0}
        self.due_migration = ""
        self.completed = {"migrate:0"}
        self.guarded: tuple[int, object] | None = None

    def teardown(self) -> None:
        try:
            if sys.exception() is None:
                self.check_release_is_restarted()
        finally:
            self.shop.close()

    @is_idle
    @rule(
        fault=st.sampled_from(["", "", "migrate", "app", "pull"]),
        changes_database=st.booleans(),
        pause_s=pauses,
    )
    def deploy(self, fault: str, changes_database: bool, pause_s: float) -> None:
        shop, number = self.shop, next(self.numbers)
        shop.crashing_images.add(f"{fault}:{number}")
        for agent in shop.agents.values() if fault == "pull" else ():
            agent.missing_images.add(f"app:{number}")
        self.database = f"db:{number}" if changes_database else self.database
        migration = f"migrate:{number}"
        spec = app(f"app:{number}", migration=migration, db=self.database, key=b"%d" % number)
        before = self.read_dependents()
        with suppress(StackRefused):
            revision = shop.start(spec).Revision
            self.due_migration = migration
            self.guarded = (revision, before) if fault in ("migrate", "pull") else None
        self.wait(pause_s)

    @rule(pause_s=pauses)
    def roll_back(self, pause_s: float) -> None:
        with suppress(NotFound, StackRefused):
            self.shop.call(roll_back_stack(self.shop.env, "shop", StackRollbackRequest(), SYSTEM))
        self.wait(pause_s)

    @is_idle
    @rule()
    def fail_migration_by_hand(self) -> None:
        self.due_migration = f"migrate:{next(self.numbers)}"
        self.shop.crashing_images.add(self.due_migration)
        spec = with_container(self.shop.get("migrate").spec, Image=self.due_migration)
        self.shop.update("migrate", spec)
        self.wait(3)

    @rule(node_id=st.sampled_from(NODES), pause_s=pauses)
    def crash_tasks(self, node_id: str, pause_s: float) -> None:
        self.shop.agents[node_id].kill_all()
        self.wait(pause_s)

    @rule(availability=st.sampled_from(["drain", "active"]), pause_s=pauses)
    def change_availability(self, availability: str, pause_s: float) -> None:
        self.shop.call(
            self.shop.leader.change_node(
                NODES[0], lambda n: replace(n, spec=replace(n.spec, Availability=availability))
            )
        )
        self.wait(pause_s)

    @rule(is_lost=st.booleans(), pause_s=pauses)
    def lose_or_regain_node(self, is_lost: bool, pause_s: float) -> None:
        if is_lost:
            self.shop.cut_off(NODES[1], loses_power=True)
        else:
            self.shop.reconnect(NODES[1])
        self.wait(pause_s)

    @rule(from_snapshot=st.booleans(), pause_s=pauses)
    def replace_leader(self, from_snapshot: bool, pause_s: float) -> None:
        self.shop.replace_leader(1, from_snapshot=from_snapshot)
        self.wait(pause_s)

    def wait(self, seconds: float) -> None:
        """Let time pass, and check at least once a second."""
        while True:
            self.check()
            if seconds <= 0:
                return
            self.shop.wait(min(seconds, 1))
            seconds -= 1

    def read_dependents(self) -> object:
        return [(s.spec, s.spec_version) for s in map(self.shop.get, ("web", "worker"))]

    @invariant()
    def check(self) -> None:
        invariants.check_references_exist(self.shop)
        self.check_migrations()
        self.check_failed_job_changes_nothing()

    def check_migrations(self) -> None:
        """Check that only the newest migration runs, once, and before the code that needs it."""
        shop = self.shop
        for task in shop.view.tasks.by(service=shop.get("migrate").id):
            image = image_of(task.spec)
            if task.id not in self.runs:
                assert image == self.due_migration, f"the old {image} runs"
                earlier = [t for t in self.runs.values() if image_of(t.spec) == image]
                # Only a task that has lost its node is replaced.
                assert all(t.status.State <= TaskState.RUNNING for t in earlier)
            self.runs[task.id] = task
            if task.status.State is TaskState.COMPLETE:
                self.completed.add(image)
        release = image_of(shop.get("web").spec.TaskTemplate)
        assert release.replace("app", "migrate") in self.completed

    def check_failed_job_changes_nothing(self) -> None:
        if self.guarded is not None and self.shop.revision.Number == self.guarded[0]:
            assert self.read_dependents() == self.guarded[1]
            if self.shop.revision.State is DeployState.ROLLED_BACK:
                references = self.shop.get("web").spec.TaskTemplate.ContainerSpec.Secrets
                assert references[0].SecretID == self.shop.view.secrets.find(name="shop_key").id

    def check_release_is_restarted(self) -> None:
        """Check that the deploy ends, and that its services return whatever their dependencies."""
        shop = self.shop
        shop.reconnect(NODES[1])
        for _ in range(200):
            if shop.revision.State.is_final:
                break
            self.wait(5)
        assert shop.revision.State.is_final
        for agent in shop.agents.values():
            agent.kill_all()
        self.wait(30)
        for name, wanted in (("db", 1), ("web", 2), ("worker", 1)):
            tasks = invariants.live_tasks(shop.view, shop.get(name))
            assert len({t.slot for t in tasks if t.status.State is TaskState.RUNNING}) == wanted
        assert [task for task in shop.view.tasks if task.pull_for] == []


@pytest.mark.slow
@pytest.mark.hypothesis
@pytest.mark.timeout(scaled(300))
def test_migrations_are_safe_in_random_sequences_of_deploys_and_faults() -> None:
    limits = settings(max_examples=scaled(25), stateful_step_count=15, report_multiple_bugs=False)
    run_state_machine_as_test(PhasesMachine, settings=limits)

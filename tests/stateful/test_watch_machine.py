"""Whole releases and watch periods keep their promises in any sequence of commands and faults."""

from __future__ import annotations

import sys
from contextlib import suppress
from itertools import count

import pytest
from hypothesis import settings
from hypothesis import strategies as st
from hypothesis.stateful import (
    RuleBasedStateMachine,
    initialize,
    invariant,
    rule,
    run_state_machine_as_test,
)
from msgspec.structs import replace

from manager.rollouts.core.machine import RolloutCommand
from manager.secrets.kinds import SECRET
from manager.secrets.rotate import rotate_secret_or_config
from manager.stacks.core.refusals import HazardsNotAccepted, JobInProgress, StackRefused
from manager.state.queries.stacks import find_latest, list_revisions
from skep.api.access.principal import SYSTEM
from skep.api.cluster_errors import StaleVersion
from skep.api.compatibility import CompatibilityLevel
from skep.api.errors import Conflict, NotFound
from skep.api.types.deploys.stacks import DeployState, WatchState
from tests.stateful.invariants import image_of
from tests.support.examples import scaled
from tests.unit.manager.orchestrator.core.world import job, replicas
from tests.unit.manager.stacks.harness import CANARY, Shop, service, stack

pauses = st.sampled_from([0.1, 3, 20, 70])
_TIMED = CANARY | {"skep.rollout.steps": "25:30s,100"}


class WatchMachine(RuleBasedStateMachine):
    """A stack whose releases are watched. The worker of a bad release crashes after 20 s."""

    def __init__(self) -> None:
        super().__init__()
        self.shop = Shop()
        self.shop.set_level(CompatibilityLevel.V0_4)
        self.numbers = count(1)
        self.bad_images: set[str] = set()
        self.key = b"0"
        self.job_tasks: dict[str, set[str]] = {}
        self.ended_watches: dict[int, WatchState] = {}

    def teardown(self) -> None:
        try:
            if sys.exception() is None:
                self.shop.wait(500)
                self.check_promises()
                latest = find_latest(self.shop.view, "shop")
                assert latest is None or not latest.is_watched
        finally:
            self.shop.close()

    @initialize()
    def deploy_first_release(self) -> None:
        self.deploy(is_bad=False, has_canary=False, pause_s=20)

    @rule(is_bad=st.booleans(), has_canary=st.booleans(), pause_s=pauses)
    def deploy(self, is_bad: bool, has_canary: bool, pause_s: float) -> None:
        image = f"v{next(self.numbers)}"
        if is_bad:
            self.bad_images.add(image)
            self.shop.plan_crashes(f"worker:{image}", 20)
        labels = {"skep.auto-rollback": "2m", "skep.depends_on": "migrate:complete"}
        release = stack(
            service("web", image, labels=labels | (_TIMED if has_canary else {})),
            service("worker", f"worker:{image}", replicas(1), secrets=("shop_key",)),
            service("migrate", image, job(1, 1)),
            key=self.key,
        )
        latest = find_latest(self.shop.view, "shop")
        if latest is not None and latest.is_watched:
            self.shop.start(release)  # a watch period never refuses a deploy
        else:
            with suppress(JobInProgress):
                self.shop.start(release, Replace=True)
        self.shop.wait(pause_s)

    @rule(pause_s=pauses)
    def roll_back(self, pause_s: float) -> None:
        if self.shop.revision.Number > 1:
            with suppress(NotFound, StackRefused):
                try:
                    self.shop.roll_back()
                except HazardsNotAccepted:  # after a failed release, the user chooses the secrets
                    self.shop.roll_back(RestoreSecrets=False)
        self.shop.wait(pause_s)

    @rule(command=st.sampled_from([RolloutCommand.PROMOTE, RolloutCommand.ABORT]), pause_s=pauses)
    def steer(self, command: RolloutCommand, pause_s: float) -> None:
        with suppress(Conflict, NotFound):
            self.shop.control("web", command)
        self.shop.wait(pause_s)

    @rule(pause_s=pauses)
    def rotate(self, pause_s: float) -> None:
        self.key = b"%d" % next(self.numbers)
        self.shop.call(rotate_secret_or_config(self.shop.env, SECRET, "shop_key", self.key, SYSTEM))
        self.shop.wait(pause_s)

    @rule(count=st.integers(1, 3), pause_s=pauses)
    def scale(self, count: int, pause_s: float) -> None:
        with suppress(StaleVersion):
            self.shop.update("worker", replace(self.shop.get("worker").spec, Mode=replicas(count)))
        self.shop.wait(pause_s)

    @rule(node_id=st.sampled_from(["w1", "w2", "w3"]), pause_s=pauses)
    def lose_node_for_a_while(self, node_id: str, pause_s: float) -> None:
        self.shop.cut_off(node_id, loses_power=False)
        self.shop.wait(pause_s)
        self.shop.reconnect(node_id)
        self.shop.wait(1)

    @rule(from_snapshot=st.booleans(), pause_s=pauses)
    def replace_leader(self, from_snapshot: bool, pause_s: float) -> None:
        self.shop.replace_leader(1, from_snapshot=from_snapshot)
        self.shop.wait(pause_s)

    @invariant()
    def check_promises(self) -> None:
        view = self.shop.view
        revisions = list_revisions(view, "shop")
        assert not any(revision.is_watched for revision in revisions[:-1])
        for revision in (r for r in revisions if r.watch is not None):
            assert not revision.summary.startswith("rollback")
            if not revision.is_watched:
                state = self.ended_watches.setdefault(revision.number, revision.watch.state)
                assert revision.watch.state is state
        if not revisions:
            return
        assert view.secrets.find(name="shop_key").spec.Data == self.key
        for task in view.tasks.by(service=self.shop.get("migrate").id):
            runs = self.job_tasks.setdefault(image_of(task.spec), set())
            runs.add(task.job_iteration)
            assert len(runs) == 1, "a migration ran again"
        self._check_latest(revisions[-1].state, revisions[-1].watch)

    def _check_latest(self, state: DeployState, watch) -> None:
        """Check that a stack at rest has one release, and that only bad releases fail a watch."""
        if not state.is_final or state is DeployState.ROLLBACK_FAILED:
            return
        images = {image_of(s.spec.TaskTemplate).removeprefix("worker:") for s in self.shop.services}
        (image,) = images
        if watch is not None and watch.state is WatchState.FAILED:
            assert state is DeployState.ROLLED_BACK
            failed = self.shop.view.stack_revisions.require(f"shop.{self.shop.revision.Number}")
            assert "service shop_worker: its tasks keep failing" in failed.reason
            assert int(image[1:]) < max(int(bad[1:]) for bad in self.bad_images)


@pytest.mark.slow
@pytest.mark.hypothesis
@pytest.mark.timeout(scaled(300))
def test_watch_periods_keep_their_promises_in_random_sequences() -> None:
    limits = settings(max_examples=scaled(15), stateful_step_count=15, report_multiple_bugs=False)
    run_state_machine_as_test(WatchMachine, settings=limits)

"""Trial restores on the simulated cluster with two teams."""

from __future__ import annotations

import asyncio

import msgspec

from manager.data.restores.restore import restore_volume
from manager.data.status.core.problems import list_problems
from manager.data.trials.loop import run_trial_schedules
from manager.data.trials.routes import try_backup
from skep.api.types.data import volume_steps as steps
from skep.api.types.data.restores import VolumeRestoreRequest
from skep.api.types.tasks import TaskState
from tests.unit.manager.data.backups.world import BackupShop, backup, volume
from tests.unit.manager.orchestrator.claims.world import app
from tests.unit.manager.stacks.harness import stack

YEARLY = "0 3 29 2 *"
EXAMINE_S = 10
FAILED = [("error", "trial-failed")]


class TrialShop(BackupShop):
    """errors: the event of each type of step that is to fail. taken: (node id, step)."""

    def __init__(self) -> None:
        super().__init__()
        self.errors = {}
        self.taken = []
        self.memory_bytes = 2 << 30
        self.leader.tunnels.take_step = self._take_step

    def replace_leader(self, after_s=1, *, from_snapshot=True):
        super().replace_leader(after_s, from_snapshot=from_snapshot)
        self.leader._spawn(run_trial_schedules(self.leader.store, self.clock))

    async def _take_step(self, node_id, step):
        self.taken.append((node_id, step))
        if event := self.errors.get(type(step)):
            return event
        if hasattr(step, "Repository"):
            return await self.restic.take_step(node_id, step)
        result = self.memory_bytes if isinstance(step, steps.MeasureMemory) else steps.StepDone()
        if isinstance(step, steps.ExamineTask):
            await asyncio.sleep(EXAMINE_S)
            if self.agents[node_id].is_cut_off:
                return steps.StepEvent(Error="the connection was lost", IsRetryable=True)
            if self.task is None or self.task.status.State is not TaskState.RUNNING:
                return steps.StepEvent(Error="the trial's container has exited")
            result = steps.ExaminedTask(HasHealthCheck=True)
        return steps.StepEvent(Result=msgspec.Raw(msgspec.json.encode(result)))

    def run(self, *mounts, image="mariadb", others=(), labels=None, options=None, **values):
        """Deploy `db` with the volume `shop_rows` and these backup labels, and back it up."""
        labels = backup(**{"schedule": YEARLY, **values}) | (labels or {})
        db = app("db", volume("shop_rows"), *mounts, image=image, labels=labels, **options or {})
        self.deploy(stack(db, *others))
        self.back_up("shop_rows")

    def start_trial(self, user="root"):
        return self.call(try_backup(self.env_of(user), "shop_rows"))

    def try_backup(self):
        return self.finish([self.start_trial()])[0]

    def wait_for_task(self):
        for _ in range(100):
            if self.task and self.task.status.State is TaskState.RUNNING:
                return self.task
            self.wait(0.5)
        raise AssertionError(self.trials)

    def end_task(self, state=TaskState.FAILED):
        task = self.wait_for_task()
        self.agents[task.node_id]._enter(task.id, state)
        self.wait(1)

    def list_taken(self, kind):
        return [step for _, step in self.taken if isinstance(step, kind)]

    @property
    def task(self):
        tasks = (task for task in self.view.tasks if task.one_off)
        return max(tasks, key=lambda task: task.meta.created_ns, default=None)

    @property
    def trials(self):
        return sorted((o for o in self.view.volume_operations if o.trial), key=lambda o: o.sequence)

    @property
    def problems(self):
        findings = list_problems(self.view, self.env.store.now_ns())
        return [(finding.Level, finding.Reason) for finding in findings]


def plan_restore(world, **fields):
    request = VolumeRestoreRequest(Volume="shop_rows", Replace=True, **fields)
    return world.call(restore_volume(world.env, world.leader.tunnels.open, request))

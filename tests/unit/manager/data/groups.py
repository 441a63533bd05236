"""A replication group on the simulated cluster. A volume's data is one text."""

from __future__ import annotations

import asyncio

import pytest

from manager.data.backups.loop import BackupLoop
from manager.data.backups.start import back_up_volumes
from manager.switchovers.loop import SwitchoverLoop
from skep.api.types.data import volume_steps as steps
from skep.api.types.data.backups import BackupRequest
from skep.api.types.data.replication import MemberRole, ReplicationStatus
from skep.api.types.data.restores import RestorePlan
from skep.api.types.tasks import Placement, TaskState
from tests.fakes.small_cluster import worker_node
from tests.stateful.agent import Agent
from tests.unit.manager.data.restores.world import Nodes, Restores
from tests.unit.manager.orchestrator.claims.world import app, get_homes, volume

ROWS = {1: "shop_rows", 2: "shop_rows-2", 3: "shop_rows-3"}
DAMAGED = "damaged"
_NEW = "live"
_LABELS = {
    "skep.stateful": "true",
    "skep.replication.primary": "is-primary",
    "skep.replication.synced": "is-synced",
    "skep.replication.switchover": "switch-over",
}


def group(labels=None, **options):
    return app(
        "db",
        volume('shop_rows{{if ne .Task.Slot "1"}}-{{.Task.Slot}}{{end}}'),
        volume("shop_state-{{.Task.Slot}}", "/state", "member"),
        count=3,
        labels=_LABELS | (labels or {}),
        Placement=Placement(MaxReplicas=1),
        **options,
    )


class GroupNodes(Nodes):
    """Also takes the steps of backups and switchovers."""

    def _take(self, node_id, step):
        match step:
            case steps.OpenRepository():
                return steps.RepositoryInfo("repository")
            case steps.RunSwitchover():
                world = self.world
                world.primary = step.CandidateSlot
                world.roles[world.primary] = MemberRole.STANDBY
                world.clock.call_later(2, world.roles.clear)
            case steps.BackUpVolume():
                self.world.backups.append((node_id, step))
                return self.world.back_up(step.Volume, self.data[node_id, step.source], age_h=0)
        result = super()._take(node_id, step)
        if isinstance(step, steps.CreateStaging):
            self.data[node_id, steps.build_staging_name(step.OperationID, step.Index)] = _NEW
        return result


class Groups(Restores):
    """Members that behave as those of PostgreSQL do.

    A new group forms when all three run without state, from the only one with data. It needs a
    majority, and has no primary on DAMAGED data.
    stuck:  the slots that do not replicate. roles: by slot, a role that overrides the true one.
    """

    nodes_class = GroupNodes

    def __init__(self) -> None:
        self.primary, self.stuck, self.roles, self.backups = 1, set(), {}, []
        super().__init__()
        self.clock.create_task(self._replicate())

    def run_operations(self):
        if not isinstance(self.nodes, self.nodes_class):
            self.nodes = self.leader.tunnels = self.nodes_class(self)
        super().run_operations()
        self.leader._spawn(BackupLoop(self.leader.store, self.clock).run())
        self.leader._spawn(SwitchoverLoop(self.leader.store, self.clock, self.nodes.open).run())

    def home(self, slot):
        return get_homes(self)[f"shop_db.{slot}"]

    @property
    def rows(self):
        return [self.read(self.home(slot)).get(name) for slot, name in ROWS.items()]

    def write(self, text):
        self.nodes.data[self.home(self.primary), ROWS[self.primary]] = text
        self.wait(2)

    def take_backup(self, name="shop_rows"):
        [status] = self.call(back_up_volumes(self.env, BackupRequest(Volumes=[name])))
        return self.finish(RestorePlan(OperationID=status.ID))

    def add_node(self):
        node = worker_node(len(self.agents) + 1)
        self.call(self.env.store.update(lambda tx: tx.nodes.create(node)))
        self.agents[node.id] = Agent(node.id, self.crashing_images.__contains__)
        self.agents[node.id].connect(self.leader)
        self.wait(1)
        return node.id

    async def _replicate(self):
        while True:
            await asyncio.sleep(0.5)
            tasks = {
                task.slot: task
                for task in self.view.tasks
                if "skep.stateful" in task.service_labels and task.node_id
                if (container := self.agents[task.node_id].containers.get(task.id))
                if container.state is TaskState.RUNNING
            }
            synced = self._sync(tasks)
            for slot, task in tasks.items():
                is_primary = slot == self.primary and slot in synced
                role = MemberRole.PRIMARY if is_primary else MemberRole.STANDBY
                status = ReplicationStatus(
                    self.roles.get(slot, role), slot in synced - {self.primary}
                )
                self.agents[task.node_id].set_role(task.id, status)

    def _sync(self, tasks):
        """Copy the primary's data, and return the slots that have it."""
        data = self.nodes.data
        rows = {slot: (task.node_id, ROWS[slot]) for slot, task in tasks.items()}
        states = {slot: (task.node_id, f"shop_state-{slot}") for slot, task in tasks.items()}
        voters = [slot for slot in tasks if data.get(states[slot], _NEW) != _NEW]
        seeds = [slot for slot in tasks if data.get(rows[slot], _NEW) != _NEW] or [1]
        if (len(tasks), len(voters), len(seeds)) == (3, 0, 1):
            self.primary = seeds[0]
        elif len(voters) < 2:
            return set()
        elif self.primary not in voters:
            self.primary = min(voters)
        if (text := data.get(rows[self.primary], "first")) == DAMAGED:
            return set()
        data.update(dict.fromkeys(states.values(), "member"))
        data.update({rows[slot]: text for slot in tasks.keys() - self.stuck})
        return tasks.keys() - self.stuck


@pytest.fixture(name="groups")
def groups_fixture():
    """Back up a single server with the data `old`, and make it a group with the data `new`."""
    world = Groups()
    world.nodes.data[world.run(app("db", volume("shop_rows"))), "shop_rows"] = "old"
    world.take_backup()
    world.run(group())
    world.write("new")
    assert world.rows == ["new"] * 3
    yield world
    world.close()

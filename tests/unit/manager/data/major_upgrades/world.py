"""Major upgrades on the simulated cluster. A database's data is the text `VERSION:ROWS`."""

from __future__ import annotations

import asyncio
from functools import partial

from skep.api.frames import Stream, pack_frame
from skep.api.recipes.inventory import COMPARED
from skep.api.types.data import volume_steps as steps
from skep.api.types.tasks import TaskState
from tests.fakes.tunnels import FakeStream
from tests.stateful.invariants import image_of
from tests.stateful.specs import with_container
from tests.unit.manager.data.groups import ROWS, GroupNodes, Groups, group
from tests.unit.manager.orchestrator.claims.world import app, volume
from tests.unit.manager.stacks.harness import stack

DECLARED = {"skep.database": "postgres"}
LOAD_S = 4
_PATHS = {17: "/var/lib/postgresql/data", 18: "/var/lib/postgresql"}


def single(version, path="", labels=None, **options):
    mount = volume("shop_rows", path or _PATHS[version])
    return app(
        "db", mount, image=f"postgres:{version}", labels=DECLARED | (labels or {}), **options
    )


def members(version):
    return with_container(group(DECLARED, image=f"postgres:{version}"), Env=["PGDATA=/data"])


def _get_role(task):
    """Return `load`, `server` or `probe` for an operation's task; else ""."""
    return "".join(task.ContainerSpec.Command[3:4])


class _Nodes(GroupNodes):
    async def open(self, node_id, request):
        if not request.path.endswith("/logs"):
            return await super().open(node_id, request)
        task = self.world.view.tasks.require(request.path.split("/")[2])
        line = self.world.verdict
        if _get_role(task.spec) == "probe":
            role = "primary" if task.slot == self.world.primary else "standby"
            line = self.world.timelines.get(task.slot, f"timeline 1 {role}")
        return FakeStream(200, pack_frame(Stream.STDERR, f"{line}\n".encode()))

    def _take(self, node_id, step):
        if isinstance(step, steps.ExamineTask):
            return steps.ExaminedTask(HasHealthCheck=True)
        if not isinstance(step, steps.StageDump):
            return super()._take(node_id, step)
        agent = self.world.agents[node_id]
        [source] = set(ROWS.values()).intersection(agent.containers[step.ContainerID].volumes)
        name = steps.build_staging_name(step.OperationID, step.Index)
        agent.disk.volumes.add(name)
        self.data[node_id, name] = self.data[node_id, source]
        return steps.StepDone()


class Upgrades(Groups):
    """A client adds rows to whichever server runs. No server may run on another version's data.

    acknowledged:  the number of rows. failing_load: the number of the load that fails, from 1.
    """

    nodes_class = _Nodes

    def __init__(self) -> None:
        self.acknowledged = self.load_count = self.failing_load = 0
        self.verdict, self.timelines, self.errors = f"{COMPARED}all match", {}, []
        super().__init__()
        for agent in self.agents.values():
            agent._planned_exit = partial(self._run, agent, agent._planned_exit)

    def install(self, *services):
        self.run(*services)
        self.nodes.data[self.find_server()] = "17:0"
        self.wait(2)
        self.clock.create_task(self._write())

    def start_upgrade(self, *services):
        self.start(stack(*services), Accept=self.list_stops(stack(*services)))

    def upgrade(self, *services):
        self.start_upgrade(*services)
        return self.settle()

    @property
    def operation(self):
        return max((o for o in self.view.volume_operations if o.upgrade), key=lambda o: o.sequence)

    def wait_for(self, message):
        for _ in range(2000):
            if any(message in o.message for o in self.view.volume_operations if o.is_active):
                return
            self.wait(0.1)
        raise AssertionError(self.operation.message)

    def keep_unhealthy(self, image):
        """Let the tasks of an image that start from now on never become healthy."""
        for agent in self.agents.values():
            agent.start_times_s[image] = 1e6

    def find_server(self):
        """Return the node and the volume of the server that takes writes; None if there is none."""
        return self._map_running().get(self.primary)

    def _map_running(self):
        return {
            task.slot: (task.node_id, ROWS[task.slot])
            for task in self.view.tasks.by(service=self.get("db").id)
            if (container := task.node_id and self.agents[task.node_id].containers.get(task.id))
            if container.state is TaskState.RUNNING
        }

    def check_serves(self, version):
        """Check that a server of this version takes writes, and has all acknowledged rows."""
        before = self.acknowledged
        self.wait(30)
        assert (self.errors, self.acknowledged > before) == ([], True)
        assert self.nodes.data[self.find_server()] == f"{version}:{self.acknowledged}"
        assert set(self.images["db"]) == {f"postgres:{version}"}

    async def _write(self):
        while True:
            await asyncio.sleep(0.1)
            if self.get("db") and (server := self.find_server()):
                version, _, rows = self.nodes.data[server].partition(":")
                self.acknowledged += 1
                for copy in self._map_running().values():  # replication is synchronous
                    if self.nodes.data.get(copy, "").startswith(version):
                        self.nodes.data[copy] = f"{version}:{int(rows) + 1}"

    def _run(self, agent, planned_exit, task):
        """Let a task that has just started do its work, and return how it will end."""
        volumes, data = agent.containers[task.ID].volumes, self.nodes.data
        version, role = image_of(task.Spec).partition(":")[2], _get_role(task.Spec)
        if role == "load":
            [target], [dump] = ([n for n in volumes if volumes[n] is w] for w in (True, False))
            data[agent.node_id, target] = version + data[agent.node_id, dump][2:]
            self.load_count += 1
            is_failed = self.load_count == self.failing_load
            return LOAD_S, TaskState.FAILED if is_failed else TaskState.COMPLETE
        for name in set(ROWS.values()).intersection(volumes):
            if (text := data.get((agent.node_id, name), "live")) != "live" and text[:2] != version:
                self.errors.append(f"{version} has started on {text}")
        return (1, TaskState.COMPLETE) if role == "probe" else planned_exit(task)

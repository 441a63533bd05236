"""A small stack whose history a test writes step by step, and its findings."""

from contextlib import asynccontextmanager

from msgspec.structs import replace

from manager.autoscale.status import list_autoscalers
from manager.monitoring.overview.core.cluster import Voter
from manager.monitoring.overview.core.overview import build_overview
from manager.orchestrator.core.crash_loops import count_crashes
from manager.routing.env import ClusterEnv
from manager.state.core.tables import TABLES
from manager.state.objects.service import Service
from manager.state.objects.task import Task
from manager.tasks.core.index import TaskIndex
from skep.api.compatibility import NEWEST_LEVEL
from skep.api.types.deploys.stacks import NAMESPACE_LABEL
from skep.api.types.monitoring.node_health import BrokenPath, HealthReport, PathFault
from skep.api.types.monitoring.overview import Finding
from skep.api.types.services import ReplicatedService, ServiceMode, ServiceSpec
from skep.api.types.tasks import ContainerStatus, TaskSpec, TaskState, TaskStatus
from skep.process.times import SECOND_NS
from tests.fakes.acme import DAY_S
from tests.fakes.observations import observe
from tests.fakes.small_cluster import small_cluster, worker_node


def status(state, error=""):
    return TaskStatus(State=state, Err=error, ContainerStatus=ContainerStatus(ContainerID="c"))


class Shop:
    """Writes objects to a store, at a time that the test advances."""

    def __init__(self, cluster):
        self.cluster, self._task_count = cluster, 0

    @property
    def view(self):
        return self.cluster.store.view()

    def wait(self, seconds):
        self.cluster.now_ns += seconds * SECOND_NS

    async def put(self, item):
        kind = next(table.kind for table in TABLES.values() if table.type is type(item))

        def change(tx):
            rows = getattr(tx, f"{kind}s")
            old = rows.get(item.id)
            return rows.update(replace(item, meta=old.meta)) if old else rows.create(item)

        await self.cluster.store.update(change)
        return getattr(self.view, f"{kind}s").get(item.id)

    async def add_service(self, name, template=None, stack="shop", **fields):
        spec = ServiceSpec(
            Name=name,
            Labels={NAMESPACE_LABEL: stack},
            Mode=ServiceMode(Replicated=ReplicatedService(1)),
            TaskTemplate=template or TaskSpec(),
        )
        return await self.start(await self.put(Service(id=name, spec=spec, **fields)))

    async def start(self, service, **fields):
        self._task_count += 1
        task = Task(
            id=f"t{self._task_count}",
            spec=service.spec.TaskTemplate,
            service_id=service.id,
            service_name=service.id,
            slot=1,
            node_id="w1",
            desired_state=TaskState.RUNNING,
            status=status(TaskState.RUNNING),
            running_ns=self.cluster.now_ns,
        )
        return await self.put(replace(task, **fields))

    async def end(self, task, error="", state=TaskState.FAILED):
        ended = replace(task, status=status(state, error), ended_ns=self.cluster.now_ns)
        return await self.put(replace(ended, desired_state=TaskState.SHUTDOWN))

    async def crash(self, task, error="task: non-zero exit (1)", state=TaskState.FAILED):
        """End a task, and return its running replacement."""
        crashes = count_crashes(await self.end(task, error, state), task.spec, self.cluster.now_ns)
        service = self.view.services.require(task.service_id)
        return await self.start(service, crashes=crashes, attempt=task.attempt + 1)

    def inspect(self, view=None, **observed):
        """Return the overview, which must be the same with and without the index of tasks."""
        view, index = view or self.view, TaskIndex()
        index.switch_view(view)
        index.refresh_stale(1000)
        plain = observe(view, voters=[Voter("m1", is_reachable=True)], **observed)
        indexed = replace(plain, slot_counts=index.count_slots(view.services.scan()))
        overview = build_overview(view, plain, self.cluster.now_ns)
        assert build_overview(view, indexed, self.cluster.now_ns) == overview
        assert "check-failed" not in [finding.Reason for finding in overview.Problems]
        return overview

    def list_problems(self, view=None, **observed):
        return [f for f in self.inspect(view, **observed).Problems if f.Kind == "service"]


@asynccontextmanager
async def open_shop():
    async with small_cluster() as cluster:
        await cluster.set_level(NEWEST_LEVEL)
        shop = Shop(cluster)
        await shop.put(worker_node(1))
        yield shop


def list_findings(env: ClusterEnv, kind: str, later_days: int = 0) -> list[Finding]:
    observed = observe(
        env.store.view(),
        voters=[Voter("m1", is_reachable=True)],
        autoscalers=list_autoscalers(env),
    )
    now_ns = env.store.now_ns() + later_days * DAY_S * 10**9
    overview = build_overview(env.store.view(), observed, now_ns)
    return [finding for finding in (*overview.Problems, *overview.Changes) if finding.Kind == kind]


def report_broken(pairs, fault=PathFault.BLOCKED, **fields):
    """Return reports in which the first worker of each pair cannot reach the second."""
    paths = {}
    for source, target in pairs:
        path = BrokenPath(node_id=f"w{target}", address="", fault=fault, port=4789, **fields)
        paths.setdefault(f"w{source}", []).append(path)
    return {node_id: HealthReport(broken_paths=tuple(paths[node_id])) for node_id in paths}

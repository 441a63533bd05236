"""An in-memory cluster that runs services: the leader's loops, and simulated agents."""

from __future__ import annotations

import asyncio
import dataclasses
from collections.abc import AsyncIterator, Callable, Iterable
from contextlib import AsyncExitStack, asynccontextmanager, suppress

from msgspec.structs import replace

from manager.allocator.loop import AllocateLoop
from manager.dispatcher.agent_sessions import AgentSessions
from manager.dispatcher.core.assign import AssignedObject, AssignmentChange, AssignmentKey
from manager.dispatcher.loop import DispatchLoop
from manager.health.core.partitions import PartitionTracker
from manager.health.loop import track_partitioned_nodes
from manager.orchestrator.claims.same_node_loop import run_same_node_loop
from manager.orchestrator.claims.scheduler_hooks import CLAIM_HOOKS
from manager.orchestrator.constraint_enforcer import ConstraintEnforcerLoop
from manager.orchestrator.cron_jobs import CronJobLoop
from manager.orchestrator.loop import OrchestrateLoop
from manager.orchestrator.orphans import OrphanLoop
from manager.orchestrator.task_reaper import ReapLoop
from manager.rollouts.analysis.check_loop import AnalysisLoop
from manager.rollouts.analysis.connection_loop import ConnectionAnalysisLoop
from manager.rollouts.analysis.core.reports import GatewayReports
from manager.rollouts.analysis.core.results import CheckResultCache
from manager.rollouts.analysis.request_loop import RequestAnalysisLoop
from manager.rollouts.collector import RolloutCollector
from manager.rollouts.feature import record_rollout_series
from manager.rollouts.loop import RolloutLoop
from manager.rollouts.notifications.loop import NotificationLoop
from manager.rollouts.result_loop import RolloutResultLoop
from manager.rollouts.routing_waits import OverlayConfirmations
from manager.scheduler.loop import ScheduleLoop
from manager.secrets.retention_loop import RetentionLoop
from manager.services.create import create_service
from manager.services.update import update_service
from manager.state.core.query import View
from manager.state.core.tables import SECRETS
from manager.state.objects.node import Node
from manager.state.objects.service import Service
from manager.state.objects.task import Task
from manager.state.queries.node_status import Registration
from skep.api.errors import SkepError
from skep.api.types.cluster.assignments import AssignedTask
from skep.api.types.nodes import EngineDescription, NodeDescription
from skep.api.types.services import ServiceSpec
from skep.api.types.tasks import ReloadStatus, TaskState, TaskStatus
from skep.api.wire_version import build_version_plugins
from skep.process.times import to_api_time
from tests.fakes.clock import FakeClock
from tests.fakes.metrics_provider import FakeMetricsProvider
from tests.fakes.small_cluster import NOW_NS, SmallCluster, small_cluster
from tests.support.waiting import run_ready_tasks

S = TaskState


class SimulatedAgent:
    """A node that runs no containers. `outcome` returns the state that a started task reaches.

    With `holds_reloads`, the test reports the reloads; otherwise they succeed at once.
    """

    def __init__(self, cluster: ServiceCluster, node_id: str) -> None:
        self.cluster = cluster
        self.node_id = node_id
        self.outcome: Callable[[AssignedTask], TaskState] = lambda _: S.RUNNING
        self.holds_stops = False
        self.holds_reloads = False
        self.reloads: dict[str, ReloadStatus] = {}
        self.changes: list[AssignmentChange] = []
        self.assigned: dict[AssignmentKey, AssignedObject] = {}
        self.states: dict[str, TaskState] = {}
        self.session_id = ""
        self._running: asyncio.Task[None] | None = None

    async def connect(self) -> None:
        """Register, and listen from then on."""
        description = NodeDescription(
            Hostname=f"host-{self.node_id}",
            Engine=EngineDescription(Plugins=build_version_plugins()),
        )
        arrival = Registration(description=description, address="10.0.1.1")
        self.session_id = await self.cluster.sessions.register(self.node_id, arrival)
        self._running = asyncio.create_task(self._listen(self.session_id))

    async def disconnect(self) -> None:
        """Stop receiving assignments, without notifying the leader."""
        if self._running is not None:
            self._running.cancel()
            with suppress(asyncio.CancelledError):
                await self._running

    def tasks(self) -> list[AssignedTask]:
        """Return the tasks that are assigned to the node."""
        return [item for item in self.assigned.values() if isinstance(item, AssignedTask)]

    async def report(self, task_id: str, state: TaskState, message: str = "") -> None:
        """Report a task's state."""
        self.states[task_id] = state
        status = TaskStatus(
            Timestamp=to_api_time(self.cluster.now_ns()),
            State=state,
            Message=message,
            Reload=self.reloads.get(task_id),
        )
        await self.cluster.dispatch.report(self.node_id, self.session_id, [(task_id, status)])

    async def work(self) -> None:
        """Move each task to its next state, and report it."""
        for task in self.tasks():
            state = self.states.get(task.ID, S.ASSIGNED)
            if state > S.RUNNING:
                continue
            if task.DesiredState > S.COMPLETE:
                if not self.holds_stops:
                    await self.report(task.ID, S.SHUTDOWN)
            elif task.DesiredState is S.READY:
                if state < S.READY:
                    await self.report(task.ID, S.READY)
            elif state is not self.outcome(task):
                await self.report(task.ID, self.outcome(task))
            elif task.ReloadNumber and not self.holds_reloads:
                reload = ReloadStatus(Number=task.ReloadNumber, IsHealthy=True)
                if self.reloads.get(task.ID) != reload:
                    self.reloads[task.ID] = reload
                    await self.report(task.ID, state)

    async def _listen(self, session_id: str) -> None:
        with suppress(SkepError):
            async for change, is_complete in self.cluster.dispatch.assignments(
                self.node_id, session_id
            ):
                self.changes.append(change)
                if is_complete:
                    self.assigned.clear()
                for key in change.removed:
                    del self.assigned[key]
                self.assigned.update({(type(item), item.ID): item for item in change.items})
                await self.work()


class ServiceCluster:
    """The cluster under test. Its clock moves only in `advance`.

    `behind_s` is how far the leader's wall clock is behind that of the agents.
    """

    def __init__(self, cluster: SmallCluster) -> None:
        self.cluster = cluster
        self.store = cluster.store
        self.clock = FakeClock(NOW_NS)
        self.behind_s = 0.0
        self.failover_skew_s = 300
        self.sessions = AgentSessions("m1", cluster.store, self.clock)
        self.dispatch = DispatchLoop(cluster.store, self.clock, self.sessions)
        self.board = CheckResultCache()
        self.metrics_provider = FakeMetricsProvider()
        self.agents: dict[str, SimulatedAgent] = {}
        self._running: list[asyncio.Task[None]] = []

    def now_ns(self) -> int:
        """Return the wall-clock time."""
        return self.clock.now_ns()

    async def start(self, nodes: Iterable[str]) -> None:
        """Start the leader's loops, and connect the agents."""
        self.lead()
        for node_id in nodes:
            self.agents[node_id] = SimulatedAgent(self, node_id)
            await self.agents[node_id].connect()

    def lead(self) -> None:
        """Start the leader's loops."""
        store, clock = self.store, self.clock
        self.reports = GatewayReports()
        collector = RolloutCollector(self.reports, self.sessions.connections, self.board)
        self.cluster.env = dataclasses.replace(
            self.cluster.env, rollout_collector=lambda: collector
        )
        self.cut_off = tracker = PartitionTracker()
        confirmations = OverlayConfirmations(lambda: asyncio.sleep(0))  # no agent has routes
        loops = [
            self.dispatch.run,
            lambda: track_partitioned_nodes(store, clock, self.sessions.health, tracker),
            OrchestrateLoop(
                store, clock, store.now_ns, get_partitioned_nodes=lambda: tracker.suspected
            ).run,
            AllocateLoop(store, clock).run,
            ScheduleLoop(store, clock, store.now_ns, CLAIM_HOOKS, lambda: tracker.confirmed).run,
            ReapLoop(store, clock).run,
            RetentionLoop(store, clock, SECRETS).run,
            ConstraintEnforcerLoop(store, clock).run,
            lambda: run_same_node_loop(store, clock),
            OrphanLoop(store, clock, store.now_ns).run,
            CronJobLoop(store, clock, store.now_ns).run,
            RolloutLoop(
                store, clock, store.now_ns, self.reports, self.sessions.connections, confirmations
            ).run,
            RequestAnalysisLoop(store, clock, self.reports).run,
            ConnectionAnalysisLoop(
                store, clock, store.now_ns, self.sessions.connections, self.board
            ).run,
            RolloutResultLoop(store, clock, collector).run,
            lambda: record_rollout_series(store, clock, store.now_ns, collector),
            NotificationLoop(store, clock, self.metrics_provider).run,
            AnalysisLoop(
                store, clock, self.metrics_provider, self.sessions.connections, self.board
            ).run,
        ]
        self._running = [asyncio.create_task(loop()) for loop in loops]

    async def depose(self) -> None:
        """Stop the leader's loops."""
        running, self._running = self._running, []
        for task in running:
            task.cancel()
        for task in running:
            with suppress(asyncio.CancelledError):
                await task

    async def stop(self) -> None:
        """Stop agents and loops; raise the error of a loop that failed."""
        for agent in self.agents.values():
            await agent.disconnect()
        await self.depose()

    def advance(self, seconds: float) -> None:
        """Advance the clock."""
        self.clock.advance(seconds)
        self.cluster.now_ns = self.clock.now_ns() - int(self.behind_s * 1e9)

    async def settle(self, condition: Callable[[], bool]) -> None:
        """Advance the clock in small steps until a condition holds."""
        async with asyncio.timeout(5):
            while not condition():
                view = self.store.view()
                await asyncio.sleep(0.001)
                await self._finish_reactions(view)
                self.advance(0.1)

    async def _finish_reactions(self, view: View) -> None:
        """If the store has changed since `view`, wait until all loops have reacted.

        Otherwise the machine's load decides whether a test sees one reaction without the others.
        """
        while view is not self.store.view():
            view = self.store.view()
            await run_ready_tasks()

    async def settle_with_failovers(self, condition: Callable[[], bool]) -> None:
        """Like `settle`, with a new leader after every change of a rollout.

        The wall clock of every other leader is `failover_skew_s` behind.
        """
        last_progress = None
        async with asyncio.timeout(10):
            while not condition():
                progress = [
                    (rollout.state, rollout.step, rollout.share)
                    for rollout in self.store.view().rollouts
                ]
                if progress != last_progress:
                    last_progress, self.behind_s = progress, self.failover_skew_s - self.behind_s
                    await self.depose()
                    self.lead()
                await asyncio.sleep(0.001)
                self.advance(0.1)

    async def create(self, spec: ServiceSpec) -> str:
        """Create a service and return its id."""
        return (await create_service(self.cluster.env, spec)).ID

    async def change(self, service_id: str, spec: ServiceSpec) -> None:
        """Update a service as a client does."""
        version = self.service(service_id).meta.version_index
        await update_service(self.cluster.env, service_id, version, spec)

    def service(self, service_id: str) -> Service:
        """Return a service."""
        return self.store.view().services.require(service_id)

    def tasks(self, service_id: str) -> list[Task]:
        """Return a service's tasks."""
        return self.store.view().tasks.by(service=service_id)

    def running(self, service_id: str) -> list[Task]:
        """Return the tasks whose current and desired states are both running."""
        return [
            task
            for task in self.tasks(service_id)
            if task.status.State is S.RUNNING and task.desired_state is S.RUNNING
        ]


@asynccontextmanager
async def service_cluster(workers: int = 2) -> AsyncIterator[ServiceCluster]:
    """Yield a cluster of workers `w1`, `w2`, ... that runs services while the block runs."""
    async with AsyncExitStack() as stack:
        small = await stack.enter_async_context(small_cluster(workers=workers))
        await small.change_node("m1", _drained)
        cluster = ServiceCluster(small)
        stack.push_async_callback(cluster.stop)
        await cluster.start(f"w{number}" for number in range(1, workers + 1))
        yield cluster


def _drained(node: Node) -> Node:
    return replace(node, spec=replace(node.spec, Availability="drain"))

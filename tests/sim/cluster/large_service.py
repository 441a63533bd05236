"""One large service in a stack, whose tasks change one at a time, under all of the leader's loops.

The manager is the real one. Its workers are much cheaper than simulated machines: they call the
dispatcher directly, and have no engine.
"""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Awaitable, Callable
from contextvars import ContextVar
from functools import partial
from unittest import mock

from manager.dispatcher.agent_sessions import AgentSessions
from manager.dispatcher.loop import DispatchLoop
from manager.dispatcher.overlay_messages import split_update
from manager.dispatcher.overlays import OverlayLoop
from manager.loops.term import Term
from manager.state.queries.node_status import Registration
from skep.api.types.cluster.assignments import AssignedTask
from skep.api.types.deploys.readiness import PortReport, PortState, ReadinessReport
from skep.api.types.deploys.stacks import NAMESPACE_LABEL, DeployState
from skep.api.types.nodes import EngineDescription, NodeDescription
from skep.api.types.tasks import TaskState, TaskStatus
from skep.api.wire_version import build_version_plugins
from skep.process.tasks import wait_first
from tests.fakes.small_cluster import worker_node
from tests.sim.cluster.cluster import Cluster, run_in
from tests.sim.cluster.world import World, wait_until

SAMPLERS = frozenset({"stats", "connection analysis", "rollout series"})
"""These loops evaluate each task's measurements every few seconds, even if none changes."""

_LOOP = ContextVar("loop", default="store, Raft and sessions")
_IDLE_WORKERS = 10
_LABELS = {NAMESPACE_LABEL: "shop"}
_PORT = {"Ports": [{"TargetPort": 80, "PublishedPort": 8080}]}
_READINESS = ReadinessReport(Ports=(PortReport(Port=80, State=PortState.ANSWERS),))


class LargeService:
    """The cluster and its workers.

    quota:    how many more tasks may start, or complete if they belong to a job.
    waiting:  the further tasks, each with the function that lets it go on.
    """

    def __init__(self, cluster: Cluster, term: Term) -> None:
        self.quota = 0
        self.waiting: dict[str, Callable[[], Awaitable[object]]] = {}
        self._cluster = cluster
        self._term = term
        self._process = cluster.leader.manager.process

    async def add_worker(self) -> None:
        number = len(self._term.store.view().nodes)
        node = worker_node(number)
        await run_in(self._process, self._term.store.update(lambda tx: tx.nodes.create(node)))
        self._process.create_task(self._run_worker(node.id, f"192.0.2.{number + 1}"))
        await asyncio.sleep(0.1)

    async def deploy(self, *services: dict, quota: int) -> None:
        """Start a deploy, and wait until `quota` of its tasks have gone on."""
        self.quota = quota
        body = {"Spec": {"Name": "shop", "Services": services}}
        await self._cluster.request("POST", "/stacks/shop/deploy", body)
        assert await wait_until(lambda: not self.quota, 120), await self._read_stack()
        await asyncio.sleep(15)

    async def step(self) -> None:
        """Let one waiting task go on, and the leader react."""
        assert await wait_until(lambda: self.waiting, 30), await self._read_stack()
        await run_in(self._process, self.waiting.pop(next(iter(self.waiting)))())
        await asyncio.sleep(0.5)

    async def check_state(self, state: DeployState) -> None:
        stack = await self._read_stack()
        assert stack["Revision"]["State"] == state, stack

    async def _read_stack(self) -> dict:
        return await self._cluster.request("GET", "/stacks/shop")

    async def _run_worker(self, node_id: str, address: str) -> None:
        engine = EngineDescription(Plugins=build_version_plugins())
        description = NodeDescription(Hostname=node_id, Engine=engine)
        registration = Registration(description=description, address=address)
        session_id = await self._term.get(AgentSessions).register(node_id, registration)
        parts = self._send_heartbeats, self._confirm_overlays, self._run_tasks
        await wait_first(*(part(node_id, session_id) for part in parts))

    async def _send_heartbeats(self, node_id: str, session_id: str) -> None:
        while True:
            period_s = self._term.get(AgentSessions).heartbeat(node_id, session_id)
            await asyncio.sleep(period_s)

    async def _confirm_overlays(self, node_id: str, session_id: str) -> None:
        overlays = self._term.get(OverlayLoop)
        async for update in overlays.changes(node_id, session_id, supports_canary_deltas=True):
            list(split_update(update))  # encoding is part of the leader's work
            overlays.confirm(node_id, session_id, update.sequence)

    async def _run_tasks(self, node_id: str, session_id: str) -> None:
        dispatch, seen = self._term.get(DispatchLoop), set()
        report = partial(dispatch.report, node_id, session_id)
        async for change, _ in dispatch.assignments(node_id, session_id):
            statuses = []
            for task in (item for item in change.items if isinstance(item, AssignedTask)):
                state = min(task.DesiredState, TaskState.SHUTDOWN)
                if (task.ID, state) in seen:
                    continue
                seen.add((task.ID, state))
                readiness = _READINESS if state is TaskState.RUNNING else None
                status = TaskStatus(State=state, Readiness=readiness)
                if state in (TaskState.RUNNING, TaskState.COMPLETE) and task.Slot:
                    if self.quota:
                        self.quota -= 1
                    else:
                        self.waiting[task.ID] = partial(report, [(task.ID, status)])
                        status = TaskStatus(State=TaskState.STARTING)
                statuses.append((task.ID, status))
            await report(statuses)


def _build_service(name: str, mode: dict, labels: dict, image: str = "app:1") -> dict:
    spec = {"Name": f"shop_{name}", "Mode": mode, "Labels": _LABELS | labels}
    return spec | {"TaskTemplate": {"ContainerSpec": {"Image": image}}}


def _build_web(size: int, labels: dict, image: str = "app:1") -> dict:
    mode = {"Replicated": {"Replicas": size}}
    return _build_service("web", mode, labels, image) | {"EndpointSpec": _PORT}


async def start_canary(
    service: LargeService, size: int, *, is_first_step: bool = False, labels: dict | None = None
) -> DeployState:
    """Bring a rollout to a step whose new tasks are starting. A step starts one of them."""
    steps = "50:pause,100" if is_first_step else "10:1s,50:pause,100"
    labels = {"skep.rollout.strategy": "canary", "skep.rollout.steps": steps, **(labels or {})}
    await service.deploy(_build_web(size, labels), quota=size)
    await service.deploy(_build_web(size, labels, "app:2"), quota=size // 5)
    return DeployState.DEPLOYING


async def start_job(service: LargeService, size: int) -> DeployState:
    """Run half of a job that a service waits for. A step completes a task, and starts the next."""
    mode = {"ReplicatedJob": {"MaxConcurrent": size // 10, "TotalCompletions": size}}
    web = _build_web(1, {"skep.depends_on": "shop_job:complete"})
    await service.deploy(_build_service("job", mode, {}), web, quota=size // 2)
    return DeployState.DEPLOYING


async def start_rebalance(service: LargeService, size: int) -> DeployState:
    """Add idle nodes to a rebalanced service. A step moves one task."""
    await service.deploy(_build_web(size, {"skep.rebalance": "auto"}), quota=size)
    for _ in range(_IDLE_WORKERS):
        await service.add_worker()
    return DeployState.DEPLOYED


SCENARIOS = {
    "canary": start_canary,
    "canary, first step": partial(start_canary, is_first_step=True),
    "canary, gateway": partial(
        start_canary, labels={"skep.http.port": "80", "skep.rollout.min-requests": "0"}
    ),
    "job": start_job,
    "rebalance": start_rebalance,
}


def measure_steps(
    scenario: str, read_meter: Callable[[], float], *, tasks: int, workers: int, steps: int
) -> Counter[str]:
    """Return by how much a meter, such as the CPU time, rises in each loop during a mean step."""
    costs: Counter[str] = Counter()

    def run_metered(callback: Callable, *arguments: object) -> None:
        before = read_meter()
        callback(*arguments)
        costs[_LOOP.get()] += (read_meter() - before) / steps

    async def run(world: World) -> None:
        cluster, term = await _start_leader(world)
        service, process = LargeService(cluster, term), cluster.leader.manager.process
        for _ in range(workers):
            await service.add_worker()
        state = await SCENARIOS[scenario](service, tasks)
        await service.step()
        with mock.patch.object(process, "call_soon", partial(process.call_soon, run_metered)):
            for _ in range(steps):
                await service.step()
        await service.check_state(state)

    World(seed=1).run(run)
    return costs


async def _start_leader(world: World) -> tuple[Cluster, Term]:
    """Start a manager without tasks, whose loops each set `_LOOP` to their name."""
    terms, add_loop = [], Term.add_loop

    def add_named_loop(term: Term, name: str, loop: Callable[[], Awaitable[object]]) -> None:
        async def run() -> None:
            _LOOP.set(name)
            await loop()

        terms.append(term)
        add_loop(term, name, run)

    with mock.patch.object(Term, "add_loop", add_named_loop):
        cluster = await Cluster(world, managers=1, workers=0).start()
        await cluster.update_node(cluster.leader, Availability="drain")
    return cluster, terms[-1]

"""The findings of `skep status`."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

import pytest
from msgspec.structs import replace

from manager.monitoring.overview.core.cluster import Voter, check_learners, check_quorum
from manager.monitoring.overview.core.overview import MAX_FINDINGS, build_overview
from manager.state.core.tables import TABLES
from manager.state.core.transaction import Transaction
from manager.state.objects.meta import StoredObject
from manager.state.objects.node import Node, NodeDrain
from manager.state.objects.rollout import Rollout, RolloutState, Step
from manager.state.objects.service import JobRun, Service
from manager.state.objects.stack import StackRevision
from manager.state.objects.task import Task
from manager.state.queries.rollouts import AWAITING_PROMOTION, describe
from skep.api.compatibility import NEWEST_LEVEL
from skep.api.types.deploys.stacks import DeployState
from skep.api.types.monitoring.overview import Overview
from skep.api.types.nodes import EngineDescription, NodeDescription, NodeState, NodeStatus
from skep.api.types.services import (
    ReplicatedJob,
    ReplicatedService,
    ServiceMode,
    ServiceSpec,
    UpdateStatus,
)
from skep.api.types.tasks import (
    CREDENTIALS_EXPIRED,
    UNHEALTHY,
    ContainerStatus,
    PluginSpec,
    RestartPolicy,
    TaskSpec,
    TaskState,
    TaskStatus,
)
from skep.process.times import to_api_time
from tests.fakes.observations import observe
from tests.fakes.small_cluster import NOW_NS, small_cluster, worker_node

HOUR_NS = 3600 * 10**9
SPEC = ServiceSpec(Name="web", Mode=ServiceMode(Replicated=ReplicatedService(1)))
WEB = Service(id="web", spec=SPEC)


def task(state: TaskState, error: str = "", **fields: Any) -> Task:
    container = None if state is TaskState.REJECTED else ContainerStatus(ContainerID="c")
    status = TaskStatus(State=state, Err=error, ContainerStatus=container)
    ended_ns = NOW_NS if state > TaskState.RUNNING else 0
    base = Task(id=state.value, service_id="web", slot=1, node_id="m1", status=status)
    return replace(base, ended_ns=ended_ns, **fields)


RUNNING = task(TaskState.RUNNING)


async def inspect(objects: Sequence[StoredObject], later_ns: int = 0) -> Overview:
    def create(tx: Transaction) -> None:
        for item in objects:
            table = next(table for table in TABLES.values() if table.type is type(item))
            getattr(tx, f"{table.kind}s").create(item)

    async with small_cluster() as cluster:
        await cluster.set_level(NEWEST_LEVEL)
        await cluster.store.update(create)
        voters = [Voter("m1", is_reachable=True)]
        observed = observe(cluster.store.view(), voters=voters)
        return build_overview(cluster.store.view(), observed, NOW_NS + later_ns)


async def list_findings(*objects: StoredObject, later_ns: int = 0) -> list[str]:
    overview = await inspect(objects, later_ns)
    return [f"{f.Level} {f.Reason}" for f in (*overview.Problems, *overview.Changes)]


async def test_healthy_cluster_has_no_findings() -> None:
    assert await list_findings(WEB, task(TaskState.FAILED), RUNNING) == []


@pytest.mark.parametrize(
    ("reachable", "total", "reasons"),
    [
        (1, 1, []),
        (2, 3, ["quorum-at-risk"]),
        (4, 5, ["manager-unreachable"]),
        (1, 3, ["no-leader"]),
    ],
)
def test_quorum(reachable: int, total: int, reasons: list[str]) -> None:
    voters = [Voter(f"m{number}", number < reachable) for number in range(total)]

    assert [finding.Reason for finding in check_quorum(voters, has_leader=True)] == reasons


def test_promoted_node_that_the_leader_does_not_reach_is_named() -> None:
    (finding,) = check_learners({"office": "192.168.1.10:2377"})

    assert finding.Reason == "manager-unreachable"
    assert "at 192.168.1.10:2377" in finding.Message


@pytest.mark.parametrize(
    ("tasks", "finding"),
    [
        ([], "progress starting"),
        ([task(TaskState.PREPARING)], "progress starting"),
        ([task(TaskState.PENDING, "no suitable node")], "error no-node"),
        ([task(TaskState.REJECTED, "No such image: x")], "error image"),
        ([task(TaskState.FAILED, UNHEALTHY), task(TaskState.READY, attempt=1)], "error unhealthy"),
        ([task(TaskState.FAILED, "exit (3)"), task(TaskState.READY, attempt=1)], "error exited"),
    ],
)
async def test_missing_replica_has_its_cause(tasks: list[Task], finding: str) -> None:
    assert await list_findings(WEB, *tasks) == [finding]


async def test_plugin_service_gets_a_command_that_finds_it() -> None:
    spec = replace(SPEC, TaskTemplate=TaskSpec(Runtime="plugin", PluginSpec=PluginSpec()))
    service = replace(WEB, spec=spec, update_status=UpdateStatus(State="paused"))

    overview = await inspect([service, task(TaskState.REJECTED, "plugin already exists")])

    assert [finding.Command for finding in overview.Problems] == ["docker service inspect web"] * 2


async def test_crash_loop_is_reported_while_its_task_briefly_runs() -> None:
    running = replace(RUNNING, attempt=2, consecutive_early_exits=2, running_ns=NOW_NS)
    objects = WEB, task(TaskState.FAILED, "exit (3)"), running

    (problem,) = (await inspect(objects)).Problems

    assert problem.Message == "0 of 1 tasks run: crash loop: exit (3)"
    assert problem.Command == "skep service logs --tail 20 failed"
    assert await list_findings(*objects, later_ns=HOUR_NS) == []


async def test_start_that_takes_too_long_is_an_error() -> None:
    findings = await list_findings(WEB, task(TaskState.PREPARING), later_ns=HOUR_NS)

    assert findings == ["error slow-start"]


async def test_pull_that_hangs_is_an_error_at_once() -> None:
    error = "waits for its image: the registry r.example does not answer"
    waiting = replace(
        task(TaskState.PREPARING), status=TaskStatus(State=TaskState.PREPARING, Err=error)
    )

    (problem,) = (await inspect((WEB, waiting))).Problems

    assert (problem.Reason, problem.Message) == ("image", f"0 of 1 tasks run: a task {error}")


async def test_unmet_dependency_is_named_before_and_after_the_start_is_too_slow() -> None:
    web = replace(WEB, spec=replace(SPEC, Labels={"skep.depends_on": "db"}))
    objects = web, task(TaskState.READY)

    (change,) = (await inspect(objects)).Changes
    (problem,) = (await inspect(objects, HOUR_NS)).Problems

    assert change.Message == "0 of 1 tasks run: waits for db to be healthy"
    assert problem.Message.endswith("not started after five minutes: waits for db to be healthy")


@pytest.mark.parametrize(
    ("state", "findings"), [(TaskState.FAILED, ["error job-failed"]), (TaskState.COMPLETE, [])]
)
async def test_job_is_reported_only_if_it_failed(state: TaskState, findings: list[str]) -> None:
    spec = replace(SPEC, Mode=ServiceMode(ReplicatedJob=ReplicatedJob()))
    once = TaskSpec(RestartPolicy=RestartPolicy(Condition="none"))
    job = replace(WEB, spec=spec, job=JobRun())

    assert await list_findings(job, task(state, job_iteration=0, spec=once)) == findings


@pytest.mark.parametrize(
    ("status", "finding"),
    [
        (UpdateStatus(State="updating"), "progress updating"),
        (UpdateStatus(State="updating", Message="x; blocked: a port"), "error update-blocked"),
        (UpdateStatus(State="paused"), "error update-paused"),
        (
            UpdateStatus(State="rollback_completed", CompletedAt=to_api_time(NOW_NS)),
            "warning update-rolled-back",
        ),
    ],
)
async def test_update(status: UpdateStatus, finding: str) -> None:
    assert await list_findings(replace(WEB, update_status=status), RUNNING) == [finding]


async def test_requested_rollback_leaves_no_warning() -> None:
    status = UpdateStatus(
        State="rollback_completed", CompletedAt=to_api_time(NOW_NS), Message="rollback completed"
    )

    assert await list_findings(replace(WEB, update_status=status), RUNNING) == []


@pytest.mark.parametrize(
    ("state", "reason", "finding"),
    [
        (RolloutState.HOLDING, "", "progress rolling-out"),
        (RolloutState.PAUSED, AWAITING_PROMOTION, "waiting rollout-paused"),
        (RolloutState.PAUSED, "a check failed", "error rollout-halted"),
        (RolloutState.ABORTED, "a check failed", "warning rollout-aborted"),
    ],
)
async def test_rollout(state: RolloutState, reason: str, finding: str) -> None:
    rollout = Rollout(id="web", steps=[Step(50)], state=state, reason=reason, since_ns=NOW_NS)
    status = UpdateStatus(State="rollback_paused", Message=describe(rollout))

    assert await list_findings(replace(WEB, update_status=status), RUNNING, rollout) == [finding]


async def test_failed_deploy_is_a_warning_for_a_day_or_until_the_next_deploy() -> None:
    failed = StackRevision(
        id="shop.1", stack="shop", number=1, state=DeployState.ROLLED_BACK, progress_ns=NOW_NS
    )
    deployed = replace(failed, id="shop.2", number=2, state=DeployState.DEPLOYED)
    web = replace(WEB, spec=replace(WEB.spec, Labels={"com.docker.stack.namespace": "shop"}))

    assert await list_findings(web, RUNNING, failed) == ["warning deploy-rolled-back"]
    assert await list_findings(web, RUNNING, failed, later_ns=25 * HOUR_NS) == []
    assert await list_findings(web, RUNNING, failed, deployed) == []


async def test_draining_nodes_and_mixed_versions() -> None:
    def node(number: int, version: str) -> Node:
        description = NodeDescription(Engine=EngineDescription(EngineVersion=version))
        return replace(worker_node(number), description=description)

    findings = await list_findings(node(1, "0.2.0"), replace(node(2, "0.3.0"), drain=NodeDrain()))

    assert findings == ["warning mixed-versions", "progress draining"]


async def test_lists_are_limited_and_counts_are_not() -> None:
    down = NodeStatus(State=NodeState.DOWN)
    nodes = [replace(worker_node(number), status=down) for number in range(MAX_FINDINGS + 5)]

    overview = await inspect(nodes)

    assert (len(overview.Problems), sum(overview.Counts.values())) == (MAX_FINDINGS, len(nodes))


@pytest.mark.parametrize(
    ("reason", "level"), [("Vault is sealed", "warning"), (CREDENTIALS_EXPIRED, "error")]
)
async def test_credentials_are_a_warning_until_they_expire(reason: str, level: str) -> None:
    running = task(TaskState.RUNNING, f"secret db: {reason}")

    assert await list_findings(WEB, running) == [f"{level} credentials"]


@pytest.mark.parametrize(
    ("state", "later_s", "finding"),
    [
        (TaskState.ASSIGNED, 5, "progress starting"),
        (TaskState.ASSIGNED, 15, "warning start-delayed"),
        (TaskState.NEW, 15, "warning start-delayed"),
        (TaskState.PREPARING, 15, "progress starting"),
    ],
)
async def test_task_that_no_node_works_on_is_a_problem(
    state: TaskState, later_s: int, finding: str
) -> None:
    waiting = task(state, desired_state=TaskState.RUNNING)

    assert await list_findings(WEB, waiting, later_ns=later_s * 10**9) == [finding]


@pytest.mark.parametrize(("later_s", "problems"), [(5, []), (15, ["start-delayed"])])
async def test_update_that_leaves_no_running_task_is_a_problem(
    later_s: int, problems: list[str]
) -> None:
    service = replace(WEB, update_status=UpdateStatus(State="updating"))
    tasks = task(TaskState.SHUTDOWN, running_ns=1), task(TaskState.STARTING, attempt=1)

    overview = await inspect([service, *tasks], later_s * 10**9)

    assert [finding.Reason for finding in overview.Problems] == problems

"""Reports reuse what they have computed from a service's tasks, and never show a stale value."""

from __future__ import annotations

from collections.abc import Callable

import pytest
from msgspec.structs import replace

from manager.monitoring.metrics import build_service_gauges
from manager.monitoring.overview.core.observations import Observations
from manager.monitoring.overview.core.overview import build_overview
from manager.services.queries import list_services
from manager.state.core import memos
from manager.state.core.query import View
from manager.state.core.transaction import Transaction
from manager.state.objects.service import Service
from manager.state.objects.task import Task
from manager.state.queries.node_status import mark_down
from manager.state.queries.task_summaries import TaskSummaries
from skep.api.filters import Filters
from skep.api.paging import WHOLE_LIST
from skep.api.types.tasks import TaskState, TaskStatus
from tests.fakes.small_cluster import NOW_NS, SmallCluster, small_cluster, worker_node
from tests.unit.manager.orchestrator.core.world import replicas, spec

RUNNING = TaskStatus(State=TaskState.RUNNING)


def create_services(tx: Transaction) -> None:
    for name in ("api", "web"):
        tx.services.create(Service(id=name, spec=replace(spec(replicas(30)), Name=name)))
        for slot in range(1, 31):
            node_id = "w1" if (name, slot) == ("web", 1) else "w2"
            task = Task(id=f"{name}{slot}", service_id=name, slot=slot, node_id=node_id)
            tx.tasks.create(replace(task, desired_state=TaskState.RUNNING, status=RUNNING))


def fail_task(tx: Transaction) -> None:
    tx.tasks.update(replace(tx.tasks.require("web1"), status=TaskStatus(State=TaskState.FAILED)))


def scale_up(tx: Transaction) -> None:
    service = tx.services.require("web")
    tx.services.update(replace(service, spec=replace(service.spec, Mode=replicas(31))))


def replace_node(tx: Transaction) -> None:
    tx.nodes.remove("w1")
    tx.nodes.create(worker_node(3))


async def count_missing_tasks(cluster: SmallCluster) -> list[int]:
    """Return the missing tasks of `web` in the list and the metrics, and the overview's count."""
    view = cluster.store.view()
    _, web = (await list_services(cluster.env, Filters(), WHOLE_LIST, with_status=True)).items
    wanted, running, *_ = (gauge.values[1][1] for gauge in build_service_gauges(view))
    overview = build_overview(view, Observations(has_leader=True, voters=[]), NOW_NS)
    return [
        web.ServiceStatus.DesiredTasks - web.ServiceStatus.RunningTasks,
        wanted - running,
        sum(finding.Name == "web" for finding in (*overview.Problems, *overview.Changes)),
    ]


@pytest.mark.parametrize(
    "change",
    [
        fail_task,
        scale_up,
        replace_node,
        lambda tx: tx.tasks.remove("web1"),
        lambda tx: tx.nodes.update(mark_down(tx.nodes.require("w1"))),
    ],
)
async def test_reports_show_each_change(change: Callable[[Transaction], object]) -> None:
    async with small_cluster(workers=2) as cluster:
        await cluster.store.update(create_services)
        assert await count_missing_tasks(cluster) == [0, 0, 0]

        await cluster.store.update(change)

        assert await count_missing_tasks(cluster) == [1, 1, 1]


@pytest.mark.parametrize(("max_groups", "expected"), [(9, ["web"]), (-1, ["api", "web"])])
async def test_only_changed_services_are_read_again_unless_the_memos_overflow(
    monkeypatch: pytest.MonkeyPatch, max_groups: int, expected: list[str]
) -> None:
    monkeypatch.setattr(memos, "_MAX_GROUPS", max_groups)
    read_ids: list[str] = []

    def count_running(view: View, service: Service) -> int:
        read_ids.append(service.id)
        return sum(task.status == RUNNING for task in view.tasks.by(service=service.id))

    def report(view: View) -> list[int]:
        read_ids.clear()
        summaries = TaskSummaries(view)
        return [summaries.compute("running", service, count_running) for service in view.services]

    async with small_cluster(workers=2) as cluster:
        await cluster.store.update(create_services)
        old_view = cluster.store.view()
        report(old_view)
        await cluster.store.update(fail_task)

        assert (report(cluster.store.view()), read_ids) == ([30, 29], expected)
        assert report(old_view) == [30, 30]
        assert (report(cluster.store.view()), read_ids) == ([30, 29], [])

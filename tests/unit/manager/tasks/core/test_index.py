"""An index that has followed any changes agrees with a count of all tasks."""

from __future__ import annotations

from dataclasses import replace as replace_state
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st
from msgspec.structs import replace

from manager.monitoring.overview.core.observations import Observations
from manager.monitoring.overview.core.overview import build_overview
from manager.services.queries import compute_service_status
from manager.state.core.query import View
from manager.state.core.state import empty_state
from manager.state.objects.service import JobRun, Service
from manager.state.objects.task import Task
from manager.state.queries.node_status import mark_down
from manager.tasks.core.index import TaskIndex
from skep.api.types.services import GlobalService, ReplicatedJob, ServiceMode, ServiceSpec
from skep.api.types.tasks import TaskState, TaskStatus
from tests.fakes.small_cluster import NOW_NS, worker_node
from tests.unit.manager.orchestrator.core.world import replicas

NODE = worker_node(1)
WEB = Service(id="web", spec=ServiceSpec(Name="web", Mode=replicas(2)))
AGENT = Service(id="agent", spec=ServiceSpec(Mode=ServiceMode(Global=GlobalService())))
JOB = Service(
    id="job", spec=ServiceSpec(Mode=ServiceMode(ReplicatedJob=ReplicatedJob())), job=JobRun()
)


def commit(view: View, kind: str, writes: dict[str, Any]) -> View:
    tables = view.state.tables
    return View(replace_state(view.state, tables={**tables, kind: tables[kind].commit(writes)}))


def create_view() -> View:
    view = commit(View(empty_state()), "node", {"w1": NODE})
    return commit(view, "service", {service.id: service for service in (WEB, AGENT, JOB)})


def update(index: TaskIndex, view: View) -> TaskIndex:
    index.switch_view(view)
    assert not index.refresh_stale(1000)
    return index


@st.composite
def write_task(draw: st.DrawFn) -> tuple[str, dict[str, Task | None]]:
    def choose(*values: Any) -> Any:
        return draw(st.sampled_from(values))

    service_id = choose("web", "web", "agent", "job")
    state = TaskState(choose("running", "running", "pending", "failed", "complete"))
    task = Task(
        id=service_id + choose(*"abc"),
        service_id=service_id,
        slot=0 if service_id == "agent" else choose(1, 2),
        node_id="w1",
        desired_state=TaskState(choose("running", "running", "shutdown", "remove")),
        status=TaskStatus(State=state, Err=choose("", "error")),
        job_iteration=choose(0, 1) if service_id == "job" else None,
        consecutive_early_exits=choose(0, 2),
        running_ns=choose(0, NOW_NS),
    )
    return "task", {task.id: choose(task, task, task, None)}


OTHER_WRITES = [
    *(("node", {"w1": node}) for node in (NODE, mark_down(NODE), None)),
    *(("service", {"job": job}) for job in (JOB, replace(JOB, job=JobRun(iteration=1)), None)),
]
STEPS = st.tuples(write_task() | st.sampled_from(OTHER_WRITES), st.sampled_from([9, 1, 0, None]))


@pytest.mark.slow
@given(st.lists(STEPS, min_size=8, max_size=30))
def test_index_is_exact_after_skipped_and_interrupted_updates(steps: list[Any]) -> None:
    view, index = create_view(), TaskIndex()
    for write, count in steps:
        earlier, view = view, commit(view, *write)
        if count is not None:
            index.switch_view(earlier)
            index.refresh_stale(count)
    update(index, view)

    fresh = update(TaskIndex(), view)
    for service in view.services:
        assert vars(index.get(service.id)) == vars(fresh.get(service.id))
        status = compute_service_status(service, view.tasks.by(service=service.id), view.nodes)
        desired = status.RunningTasks if service.job else status.DesiredTasks
        assert index.count_tasks([service]) == (status.RunningTasks, desired)
        assert index.count_tasks_without_surplus([service]) == (
            min(status.RunningTasks, desired),
            desired,
        )
    plain = Observations(has_leader=True, voters=[])
    indexed = replace(plain, slot_counts=index.count_slots(view.services))
    assert build_overview(view, indexed, NOW_NS) == build_overview(view, plain, NOW_NS)


def test_update_reads_only_the_changed_task() -> None:
    tasks = {f"t{n}": Task(id=f"t{n}", service_id="web", slot=n, node_id="w1") for n in range(99)}
    view = commit(create_view(), "task", tasks)
    index = update(TaskIndex(), view)
    view = commit(view, "service", {"web": replace(WEB, spec_version=2)})

    index.switch_view(commit(view, "task", {"t1": None}))

    assert (index.refresh_stale(1), len(index.get("web").all)) == (False, 98)


def test_task_is_indexed_once_its_service_exists() -> None:
    view = commit(View(empty_state()), "task", {"t1": Task(id="t1", service_id="web")})
    index = update(TaskIndex(), view)

    update(index, commit(view, "service", {"web": WEB}))

    assert len(index.get("web").all) == 1


def test_index_follows_a_restored_snapshot() -> None:
    index = TaskIndex()
    for id_ in ("old", "new"):
        update(index, commit(create_view(), "task", {id_: Task(id=id_, service_id="web")}))

    assert [entry.id for entry in index.get("web").all] == ["new"]

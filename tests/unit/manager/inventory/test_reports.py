"""Nodes' reports of their volumes, from the agent's reporter to the queries on the store."""

from __future__ import annotations

import asyncio
from contextlib import asynccontextmanager
from functools import partial

import pytest
from msgspec.structs import replace

from agent.data.inventory import list_named_volumes
from agent.inventory.reporter import VolumeReporter
from engine.core.volume import ANONYMOUS_LABEL
from engine.volumes.record import VolumeRecord
from engine.volumes.store import VolumeStore
from manager.access.core.view import ScopedView
from manager.inventory.core.changes import MAX_NODE_VOLUMES, build_reply
from manager.inventory.core.locations import has_volume, locate_volume
from manager.inventory.reports import store_report
from manager.nodes.operations import remove_node
from manager.state.core.query import View
from manager.state.objects.task import Task
from protos import calls
from skep.api.errors import InvalidArgument, Unavailable, Unsupported
from skep.api.types.container_spec import ContainerSpec
from skep.api.types.containers import Mount
from skep.api.types.data.node_volumes import InventoryReport, ReportedVolume, classify_storage
from skep.api.types.nodes import EngineDescription, NodeDescription
from skep.api.types.tasks import ContainerStatus, TaskSpec, TaskState, TaskStatus
from skep.process.tasks import cancel
from tests.fakes.clock import FakeClock
from tests.fakes.link import fake_link, supervise
from tests.fakes.records import FakeRecords
from tests.fakes.small_cluster import small_cluster
from tests.support.waiting import run_ready_tasks
from tests.unit.manager.state.core.builders import node, state_after


@pytest.fixture
async def cluster():
    async with small_cluster(workers=2) as cluster:
        yield cluster


async def report(cluster, node_id, *names, owner=""):
    volumes = [ReportedVolume(Name=name, Owner=owner) for name in names]
    return await store_report(cluster.store, node_id, InventoryReport(Volumes=volumes))


def list_nodes(cluster, name, tasks=()):
    return [copy.node_id for copy in locate_volume(cluster.store.view(), "", name, tasks)]


def ended_task(node_id, time_ns, source="data"):
    mount = Mount(Type="volume", Source=source, Target="/data")
    return Task(
        id=f"t-{node_id}",
        slot=1,
        node_id=node_id,
        spec=TaskSpec(ContainerSpec=ContainerSpec(Mounts=[mount])),
        status=TaskStatus(State=TaskState.SHUTDOWN, ContainerStatus=ContainerStatus()),
        running_ns=time_ns,
        ended_ns=time_ns,
    )


class Agent:
    """The node w1: its volume store and its reporter, connected to the cluster's store."""

    def __init__(self, cluster):
        self.cluster, self.clock, self.volumes = cluster, FakeClock(), VolumeStore(FakeRecords())
        self.reports, self.error = [], None

    async def report_inventory(self, sent):
        self.reports.append(sent)
        if self.error:
            raise self.error
        return await store_report(self.cluster.store, "w1", sent)

    async def create(self, name, **fields):
        await self.volumes.put(VolumeRecord(name=name, created="2026-01-01T00:00:00Z", **fields))

    async def settle(self, condition):
        async with asyncio.timeout(10):
            while not condition():
                await asyncio.sleep(0.001)
                self.clock.advance(0.1)

    @asynccontextmanager
    async def session(self):
        reporter = VolumeReporter(
            lambda: list_named_volumes(self.volumes), self.volumes.changed, self.clock
        )
        link = fake_link({calls.REPORT_INVENTORY: self.report_inventory}, self.clock)
        task = asyncio.create_task(supervise(link, {"inventory": partial(reporter.run, link)}))
        yield task
        await cancel(task)


async def test_managers_follow_the_named_volumes_of_a_node(cluster) -> None:
    agent = Agent(cluster)
    await agent.create("old")
    await agent.create("0123abcd", labels={ANONYMOUS_LABEL: ""})

    async with agent.session():
        await agent.settle(lambda: list_nodes(cluster, "old"))
        await agent.create("nfs", options={"type": "nfs"}, owner="shop")
        await agent.volumes.drop("old")
        await agent.settle(lambda: not list_nodes(cluster, "old"))

    stored = [(v.name, v.storage, v.owner) for v in cluster.store.view().node_volumes]
    assert stored == [("nfs", "shared", "shop")]


async def test_new_session_sends_no_volumes_that_the_managers_have(cluster) -> None:
    agent = Agent(cluster)
    await agent.create("data")
    async with agent.session():
        await agent.settle(lambda: list_nodes(cluster, "data"))
    agent.reports.clear()

    async with agent.session():
        await agent.settle(lambda: agent.volumes.changed.has_waiters)

    assert agent.reports == [InventoryReport()]


async def test_constant_changes_cause_one_report_in_a_period(cluster) -> None:
    agent = Agent(cluster)

    async with agent.session():
        for number in range(500):
            await agent.create(f"scratch-{number}")
            await agent.volumes.drop(f"scratch-{number - 1}")
            await asyncio.sleep(0.001)
            agent.clock.advance(0.2)
        await agent.settle(lambda: list_nodes(cluster, "scratch-499"))

    assert len(agent.reports) <= 1 + 20 + 12  # the question, the burst, and those of 110 s


async def test_refusal_by_an_older_manager_does_not_end_the_session(cluster) -> None:
    agent = Agent(cluster)
    agent.error = Unsupported("unknown method")

    async with agent.session() as task:
        await agent.settle(lambda: agent.reports)
        agent.clock.advance(600)
        await run_ready_tasks()

        assert (len(agent.reports), task.done()) == (1, False)


async def test_failed_report_is_repeated(cluster) -> None:
    agent = Agent(cluster)
    agent.error = Unavailable("the leader is busy")

    async with agent.session() as task:
        await agent.settle(lambda: len(agent.reports) == 2)

        assert not task.done()


async def test_node_over_its_limit_reports_the_volumes_of_stacks_first(cluster) -> None:
    agent = Agent(cluster)
    names = [f"a{number}" for number in range(MAX_NODE_VOLUMES)]
    await agent.volumes.add_unknown(VolumeRecord(name=name, created="") for name in names)
    await agent.create("shop_data", owner="shop")

    async with agent.session():
        await agent.settle(lambda: build_reply(cluster.store.view(), "w1").Digest)

    view = cluster.store.view()
    assert len(view.node_volumes) == MAX_NODE_VOLUMES
    assert (has_volume(view, "w1", "shop_data"), has_volume(view, "w1", "other")) == (True, None)


def test_limits_shrink_as_the_cluster_grows_and_are_zero_before_schema_4() -> None:
    def create_nodes(tx):
        for number in range(1000):
            tx.nodes.create(node(f"n{number}", ""))

    older = state_after(create_nodes, lambda tx: tx.raise_schema(3))
    newer = state_after(lambda tx: tx.raise_schema(4), state=older, index=2)

    replies = [build_reply(View(state), "n1") for state in (older, newer)]

    assert [(r.MaxVolumes, r.PeriodSeconds) for r in replies] == [(0, 20), (200, 20)]


async def test_oversized_field_is_refused(cluster) -> None:
    with pytest.raises(InvalidArgument, match="longer than 255"):
        await report(cluster, "w1", "x" * 256)


async def test_absence_is_known_only_from_a_report_of_the_running_version(cluster) -> None:
    await report(cluster, "w1", "other")
    known = [has_volume(cluster.store.view(), node_id, "data") for node_id in ("w1", "w2")]

    older = NodeDescription(Engine=EngineDescription(EngineVersion="0.3.0"))
    await cluster.change_node("w1", lambda node: replace(node, description=older))

    assert (known, has_volume(cluster.store.view(), "w1", "data")) == ([False, None], None)


async def test_tasks_reveal_unreported_copies_and_order_all(cluster) -> None:
    await report(cluster, "w1", "data-1")
    first, last = (ended_task(f"w{n}", n, "data-{{.Task.Slot}}") for n in (1, 2))

    assert list_nodes(cluster, "data-1") == ["w1"]
    assert list_nodes(cluster, "data-1", [first, last]) == ["w2", "w1"]
    assert list_nodes(cluster, "data-1", [replace(first, running_ns=3), last]) == ["w1", "w2"]


async def test_only_a_later_report_overrules_a_task(cluster) -> None:
    await report(cluster, "w1")
    now_ns = cluster.store.now_ns()

    assert list_nodes(cluster, "data", [ended_task("w1", now_ns - 10**9)]) == []
    assert list_nodes(cluster, "data", [ended_task("w1", now_ns + 10**9)]) == ["w1"]


async def test_volumes_of_a_removed_node_are_forgotten(cluster) -> None:
    await report(cluster, "w1", "data")
    await report(cluster, "w2", "data")

    await remove_node(cluster.env, "w1", force=True)

    assert list_nodes(cluster, "data", [ended_task("w1", 1)]) == ["w2"]
    assert [inventory.id for inventory in cluster.store.view().volume_inventories] == ["w2"]


async def test_scope_sees_only_the_volumes_of_its_stacks(cluster) -> None:
    await report(cluster, "w1", "shop_data", owner="shop")
    await report(cluster, "w2", "blog_data", owner="blog")

    view = ScopedView(cluster.store.view().state, {"shop"})

    assert [volume.name for volume in view.node_volumes] == ["shop_data"]


@pytest.mark.parametrize(
    ("driver", "options", "scope", "expected"),
    [
        ("local", {}, "local", "local"),
        ("", {"type": "none", "o": "bind", "device": "/srv"}, "", "local"),
        ("local", {"type": "nfs4"}, "local", "shared"),
        ("local", {"type": "tmpfs"}, "local", "memory"),
        ("rexray", {}, "global", "shared"),
        ("sshfs", {}, "local", "plugin"),
    ],
)
def test_storage_follows_from_driver_and_options(driver, options, scope, expected) -> None:
    assert classify_storage(driver, options, scope) == expected

"""The merged access log, over the real logs and route of nodes."""

import asyncio
import json
from contextlib import aclosing
from types import SimpleNamespace

import pytest
from msgspec.structs import replace

from engine.gateway.access_log.core.records import LogRecord
from engine.gateway.access_log.writer import AccessLogWriter
from engine.routes.gateway import get_gateway_log_page
from engine.settings import LiveSettings, Settings
from manager.gateway_logs.merge import MergedLog
from manager.gateway_logs.node_log import LogQuery
from manager.gateway_logs.selection import ServiceSelection
from skep.api.http.query import Arguments, parse_pairs
from skep.api.types.nodes import NodeState, NodeStatus
from tests.fakes.clock import FakeClock
from tests.fakes.small_cluster import small_cluster
from tests.fakes.tunnels import FakeStream
from tests.support.waiting import until
from tests.unit.manager.tunnel.harness import create_node


class Nodes:
    """Nodes with access logs. A request's number is its time, and its size."""

    def __init__(self, store, directory):
        self.store, self.clock, self.silent = store, FakeClock(now_ns=10**9), set()
        self._directory = directory
        self._writers = {}

    async def add(self, name, **options):
        await self.store.update(lambda tx: tx.nodes.create(create_node(name, **options)))
        settings = Settings(data_root=self._directory / name)
        self._writers[name] = AccessLogWriter(settings.gateway_log_directory, 1 << 20)

    async def set_state(self, name, state):
        node = replace(self.store.view().nodes.get(name), status=NodeStatus(State=state))
        await self.store.update(lambda tx: tx.nodes.update(node))

    def log(self, name, numbers, **fields):
        self._writers[name].append([LogRecord(n, size_bytes=n, **fields) for n in numbers])

    def stream(self, *, sees_all=True, **options):
        services = ServiceSelection(sees_all=sees_all)
        return MergedLog(LogQuery(self.store, self._open, self.clock, services, **options))

    async def read(self, **options):
        chunks = [chunk async for chunk in self.stream(**options).iter_lines()]
        return [summarize(line) for line in b"".join(chunks).splitlines()]

    async def _open(self, node_id, head):
        if node_id in self.silent:
            await asyncio.Event().wait()
        env = SimpleNamespace(settings=LiveSettings(Settings(data_root=self._directory / node_id)))
        response = await get_gateway_log_page(env, Arguments(parse_pairs(head.query)))
        return FakeStream(200, response.body)


def summarize(line):
    entry = json.loads(line)
    return entry["Error"] or entry["Warning"] or entry["Bytes"]


@pytest.fixture
async def nodes(tmp_path):
    async with small_cluster() as cluster:
        for node in list(cluster.store.view().nodes):
            await cluster.store.update(lambda tx, node=node: tx.nodes.remove(node.id))
        nodes = Nodes(cluster.store, tmp_path)
        for name in "ab":
            await nodes.add(name)
        yield nodes


@pytest.mark.parametrize("tail", [None, 0, 1, 500, 1201, 10_000])
async def test_pages_of_nodes_are_merged_by_time_and_tail_counts_across_nodes(nodes, tail):
    nodes.log("a", (n for n in range(2000) if n % 3))
    nodes.log("b", range(0, 2000, 3))

    first = 0 if tail is None else max(2000 - tail, 0)
    assert await nodes.read(tail=tail) == list(range(first, 2000))


@pytest.mark.parametrize("tail", [None, 0, 5])
async def test_nodes_that_are_down_or_old_are_named(nodes, tail):
    await nodes.add("down", state=NodeState.DOWN)
    await nodes.add("old", version=2)

    assert sorted(await nodes.read(tail=tail)) == [
        "cannot read the requests of node down: it is down",
        "cannot read the requests of node old: it runs a release before 0.4.0, which has no "
        "access log",
    ]


async def test_team_sees_losses_but_no_request_of_a_removed_or_unknown_service(nodes):
    nodes.log("a", [1], service_id="removed")
    nodes.log("a", [2])
    nodes.log("a", [3], loss="7 requests are missing")

    assert await nodes.read(sees_all=False) == ["node a: 7 requests are missing"]
    assert await nodes.read() == [1, 2, "node a: 7 requests are missing"]


async def test_follower_misses_nothing_across_an_outage_a_silent_node_and_a_new_node(nodes):
    seen, later = [], 2_000_000
    nodes.log("a", [1, 2])

    async def follow():
        async with aclosing(nodes.stream(tail=1, follow=True).iter_lines()) as chunks:
            async for chunk in chunks:
                seen.extend(map(summarize, chunk.splitlines()))

    async def expect(item):
        count = len(seen)
        await until(lambda: nodes.clock.advance(0.5) or len(seen) > count)
        assert seen[count:] == [item]

    follower = asyncio.create_task(follow())
    await expect(2)
    nodes.silent.add("b")
    await nodes.set_state("a", NodeState.DOWN)
    await expect("cannot read the requests of node a: it is down")
    nodes.log("a", [3])
    await nodes.set_state("a", NodeState.READY)
    await expect(3)
    await nodes.add("c")
    nodes.log("c", [4, later])
    await expect(later)

    follower.cancel()
    await asyncio.wait([follower])
    assert not [task for task in asyncio.all_tasks() if "_poll" in repr(task)]

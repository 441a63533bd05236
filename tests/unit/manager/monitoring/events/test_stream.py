"""The event stream, on a real store and real event buses behind in-memory tunnels."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import aclosing, asynccontextmanager
from urllib.parse import parse_qs

import msgspec
import pytest
from msgspec.structs import replace

from engine.events.bus import EventBus
from engine.events.stream import stream_batches
from manager.monitoring.events import stream
from manager.monitoring.events.core.cursor import EventPosition
from manager.monitoring.events.core.filters import EventFilter, StreamQuery
from manager.monitoring.events.log_source import follow_log
from manager.monitoring.events.node_source import EventsEnv
from manager.state.core.watch import MAX_HISTORY_EVENTS, MAX_PENDING_EVENTS
from manager.state.objects.task import Task
from manager.state.replicated_store import ReplicatedStore
from manager.tunnel.broker import NodeCannotDial
from protos.skep.v1.tunnel_pb2 import ResponseHead
from skep.api.access.principal import SYSTEM
from skep.api.access.unrestricted import UNRESTRICTED
from skep.api.errors import InvalidArgument, Unavailable
from skep.api.types.deploys.stacks import NAMESPACE_LABEL
from skep.api.types.monitoring.cluster_events import BOOKMARK, ClusterEvent
from skep.api.types.tasks import ContainerStatus, TaskState, TaskStatus
from skep.process.clock import SystemClock
from tests.fakes.small_cluster import small_cluster, worker_node

CLOCK = SystemClock()


class NodeStream:
    """The manager's end of a stream from a node's engine."""

    def __init__(self, batches: AsyncIterator[bytes]) -> None:
        self._batches = batches

    async def read_response(self) -> ResponseHead:
        return ResponseHead(status=200)

    async def read(self) -> bytes:
        return await anext(self._batches)

    def close(self) -> None:
        pass


class Harness:
    """A manager, and the event buses of its nodes `m1` and `w1`."""

    def __init__(self, cluster) -> None:
        self.cluster = cluster
        self.store = cluster.store
        self.buses = {name: EventBus(CLOCK, history=8) for name in ("m1", "w1")}
        self.errors: dict[str, Exception] = {}
        self.opened: list[str] = []
        cluster.now_ns = CLOCK.now_ns()

    async def open_stream(self, node_id: str, request) -> NodeStream:
        self.opened.append(node_id)
        if node_id in self.errors:
            raise self.errors[node_id]
        query = parse_qs(request.query.decode())
        after_ns, execs = int(query["after"][0]), query["execs"] == ["True"]
        bus = self.buses[node_id]
        return NodeStream(
            stream_batches(bus, CLOCK, after_ns, include_execs=execs, check=UNRESTRICTED)
        )

    async def read_barrier(self) -> None:
        if "leader" in self.errors:
            raise self.errors["leader"]

    def publish(self, node_id: str, *actions: str) -> None:
        for action in actions:
            self.buses[node_id].publish("container", action, "c1", {"name": "db"})

    async def create_tasks(self, *ids: str, **fields) -> None:
        self.cluster.now_ns = CLOCK.now_ns()
        tasks = [Task(id=name, service_id="s1", service_name="web", **fields) for name in ids]
        await self.store.batch(lambda tx, task=task: tx.tasks.create(task) for task in tasks)

    async def iter_events(self, cursor="", since_ns=None, *, follow=True, **filters):
        env = EventsEnv(self.store, self.read_barrier, self.open_stream, CLOCK)
        query = StreamQuery(
            start=stream.find_start(env, cursor, since_ns),
            event_filter=EventFilter(
                {key: [value] for key, value in filters.items()}, UNRESTRICTED
            ),
            follow=follow,
            principal=SYSTEM,
        )
        async with aclosing(stream.ClusterEventStream(env, query).iter_lines()) as chunks:
            async for chunk in chunks:
                for line in chunk.splitlines():
                    yield msgspec.json.decode(line, type=ClusterEvent)

    async def mark(self) -> str:
        """Return the cursor of the present."""
        return [event async for event in self.iter_events(follow=False)][-1].Cursor

    async def read(self, cursor="", since_ns=None, **filters) -> list[ClusterEvent]:
        events = self.iter_events(cursor, since_ns, follow=False, **filters)
        return [event async for event in events if event.Type != BOOKMARK]


@asynccontextmanager
async def harness() -> AsyncIterator[Harness]:
    async with asyncio.timeout(60), small_cluster(workers=1) as cluster:
        yield Harness(cluster)


async def next_event(events: AsyncIterator[ClusterEvent]) -> tuple[str, str, str]:
    while (event := await anext(events)).Type == BOOKMARK:
        pass
    return summarize([event])[0]


def summarize(events: list[ClusterEvent]) -> list[tuple[str, str, str]]:
    return [(event.Type, event.Action, event.NodeID) for event in events]


async def test_every_cursor_resumes_after_its_event_on_another_manager() -> None:
    async with harness() as h:
        start = await h.mark()
        h.publish("w1", "create")
        await h.create_tasks("t2", "t1")
        h.publish("m1", "start")
        h.publish("w1", "die")
        events = await h.read(start)
        h.store = ReplicatedStore(CLOCK.now_ns)
        for index, data in h.cluster.log.entries:
            h.store.apply(index, data)

        assert [event.Action for event in events] == ["create", "new", "new", "start", "die"]
        for number, event in enumerate(events, 1):
            resumed = [replace(later, Cursor="") for later in await h.read(event.Cursor)]
            assert resumed == [replace(later, Cursor="") for later in events[number:]]


async def test_failed_task_has_node_error_and_exit_code() -> None:
    async with harness() as h:
        start = await h.mark()
        container = ContainerStatus(ExitCode=3)
        status = TaskStatus(State=TaskState.FAILED, Err="boom", ContainerStatus=container)
        await h.create_tasks("t1", node_id="w1", slot=2, status=status)

        [event] = await h.read(start)

    assert (event.Action, event.Node, event.Service) == ("failed", "host-w1", "web")
    assert event.Attributes == {
        "name": "web.2.t1",
        "desired": "new",
        "error": "boom",
        "exitCode": "3",
    }


@pytest.mark.parametrize(
    ("filters", "expected"),
    [
        ({}, ["new", "health_status: healthy", "start"]),
        ({"type": "task"}, ["new"]),
        ({"event": "health_status"}, ["health_status: healthy"]),
        ({"action": "exec_start"}, ["exec_start: sh"]),
        ({"node": "host-m1"}, ["start"]),
        ({"node": "w1", "type": "container"}, ["health_status: healthy"]),
        ({"service": "web"}, ["new"]),
        ({"service": "we"}, []),
        ({"stack": "shop"}, ["new"]),
        ({"label": f"{NAMESPACE_LABEL}=shop"}, ["new"]),
    ],
)
async def test_filters_select_events(filters: dict[str, str], expected: list[str]) -> None:
    async with harness() as h:
        since_ns = CLOCK.now_ns()
        await h.create_tasks("t1", node_id="w1", service_labels={NAMESPACE_LABEL: "shop"})
        h.publish("w1", "exec_start: sh", "health_status: healthy")
        h.publish("m1", "start")

        assert [event.Action for event in await h.read("", since_ns, **filters)] == expected


async def test_filter_without_containers_contacts_no_node() -> None:
    async with harness() as h:
        await h.read(type="task")

    assert h.opened == []


@pytest.mark.parametrize("filters", [{"colour": ["red"]}, {"type": ["tasks"]}, {"node": [""]}])
def test_invalid_filter_is_rejected(filters: dict[str, list[str]]) -> None:
    with pytest.raises(InvalidArgument, match="invalid"):
        EventFilter(filters, UNRESTRICTED)


@pytest.mark.parametrize("cursor", ["nonsense", "c2-1-0-0", "c1-fff-0-0", "c1-0-0-0", "c1-1-0-0.w"])
async def test_malformed_or_foreign_cursor_is_rejected(cursor: str) -> None:
    async with harness() as h:
        with pytest.raises(InvalidArgument, match="cursor"):
            await h.read(cursor)


async def test_overflowed_node_history_is_one_gap() -> None:
    async with harness() as h:
        start = await h.mark()
        h.publish("w1", *map(str, range(10)))

        gap, *events = await h.read(start)

        assert summarize([gap]) == [("gap", "lost", "w1")]
        assert [event.Action for event in events] == list("23456789")
        assert summarize(await h.read(gap.Cursor)) == summarize(events)


async def test_overflowed_store_history_is_one_gap() -> None:
    async with harness() as h:
        start = await h.mark()
        await h.create_tasks(*(f"t{number}" for number in range(MAX_HISTORY_EVENTS + 1)))

        gap, *events = await h.read(start)

        assert summarize([gap]) == [("gap", "lost", "")]
        assert len(await h.read(gap.Cursor)) == len(events)


@pytest.mark.slow
async def test_slow_reader_gets_a_gap_and_then_new_events() -> None:
    async with harness() as h:
        position = EventPosition(h.store.view().version + 1)
        async with aclosing(
            follow_log(h.store, position, EventFilter({}, UNRESTRICTED))
        ) as batches:
            await anext(batches)
            await h.create_tasks(*(f"t{number}" for number in range(MAX_PENDING_EVENTS + 1)))
            await h.create_tasks("last")

            events = [update.event for update in await anext(batches) if update.event]

    assert (events[0].Type, events[-1].ID) == ("gap", "last")


async def test_old_and_removed_nodes_are_gaps() -> None:
    async with harness() as h:
        start = await h.mark()
        h.errors["m1"] = NodeCannotDial()
        await h.store.update(lambda tx: tx.nodes.remove("w1"))

        events = await h.read(start, type="container")

    assert summarize(events) == [("gap", "lost", "w1"), ("gap", "unsupported", "m1")]


async def test_unreachable_node_is_a_gap_and_delivers_when_it_returns() -> None:
    async with harness() as h, aclosing(h.iter_events(await h.mark())) as events:
        h.errors["w1"] = Unavailable("no route")
        h.publish("w1", "die")
        assert await next_event(events) == ("gap", "unreachable", "w1")

        h.errors.clear()

        assert await next_event(events) == ("container", "die", "w1")


async def test_node_that_joins_is_followed() -> None:
    async with harness() as h, aclosing(h.iter_events(type="container")) as events:
        await anext(events)
        h.publish("m1", "start")
        assert await next_event(events) == ("container", "start", "m1")
        h.buses["w2"] = EventBus(CLOCK)
        h.cluster.now_ns = CLOCK.now_ns()
        await h.store.update(lambda tx: tx.nodes.create(worker_node(2)))
        h.publish("w2", "create")

        assert await next_event(events) == ("container", "create", "w2")


async def test_stream_fails_without_a_leader(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(stream, "KEEPALIVE_S", 0.01)
    async with harness() as h, aclosing(h.iter_events()) as events:
        h.errors["leader"] = Unavailable("no leader")

        with pytest.raises(Unavailable, match="no leader"):
            await next_event(events)

"""The cost of overlay updates follows the change, and not the number of nodes."""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from functools import reduce
from typing import Any

import pytest
from msgspec.structs import replace

from agent.overlay.core.updates import merge_updates
from manager.dispatcher import overlay_messages
from manager.dispatcher.core import overlay_networks
from manager.dispatcher.core.overlay_feed import CurrentValues, Feed
from manager.dispatcher.overlays import OverlayLoop
from manager.networks.operations import add_network, new_ingress_network
from protos.overlay import from_wire
from skep.api.types.cluster_networks import EndpointSpec, PortConfig
from skep.api.types.networking.overlay import (
    Member,
    NetworkUpdate,
    OverlayService,
    OverlayUpdate,
    TargetsChange,
)
from skep.api.types.nodes import NodeState
from skep.api.types.tasks import UNHEALTHY
from skep.process.tasks import cancel
from tests.fakes.service_cluster import ServiceCluster, service_cluster
from tests.fakes.small_cluster import worker_node
from tests.unit.manager.dispatcher.overlay_harness import NodeView
from tests.unit.manager.orchestrator.core.world import replicas, spec

NODES = 40  # more than a round wakes at once
WEB = replace(
    spec(replicas(1)), EndpointSpec=EndpointSpec(Ports=[PortConfig(Protocol="tcp", TargetPort=80)])
)


class Mesh:
    """A cluster with one published task, whose nodes read their updates from messages."""

    def __init__(self, cluster: ServiceCluster) -> None:
        self.cluster = cluster
        self.loop = OverlayLoop(cluster.store, cluster.clock, cluster.sessions)
        self.ingress = new_ingress_network()
        self.views = {node_id: NodeView() for node_id in cluster.agents}
        self.service_id = ""
        self.updated_ids: list[str] = []

    async def listen(self, node_id: str) -> None:
        session_id = self.cluster.agents[node_id].session_id
        async for update in self.loop.changes(node_id, session_id):
            (message,) = overlay_messages.split_update(update)
            for change in from_wire(message).networks:
                self.views[node_id].apply(change)
            self.updated_ids.append(node_id)
            self.loop.confirm(node_id, session_id, message.sequence)

    def list_members(self, node_id: str) -> set[str]:
        return set(self.views[node_id].networks[self.ingress.id][0])

    def list_partners(self, node_id: str) -> set[str]:
        return {member.node_id for member in self.views[node_id].partners[self.ingress.id].values()}

    def has_targets(self, count: int) -> bool:
        views = self.views.values()
        return all(len(view.targets(self.ingress.id, self.service_id)) == count for view in views)

    async def wait_confirmed(self) -> None:
        await self.cluster.settle(asyncio.ensure_future(self.loop.wait_confirmed()).done)


@asynccontextmanager
async def running_mesh() -> AsyncIterator[Mesh]:
    async with service_cluster(workers=NODES) as cluster:
        mesh = Mesh(cluster)
        await cluster.store.update(lambda tx: add_network(tx, mesh.ingress))
        work = [*map(mesh.listen, mesh.views), mesh.loop.run()]
        tasks = [asyncio.ensure_future(coroutine) for coroutine in work]
        try:
            mesh.service_id = await cluster.create(WEB)
            await cluster.settle(lambda: mesh.has_targets(1))
            await mesh.wait_confirmed()
            yield mesh
        finally:
            await cancel(*tasks)


def count_calls(
    monkeypatch: pytest.MonkeyPatch, calls: Counter[str], module: Any, name: str
) -> None:
    function: Callable[..., Any] = getattr(module, name)

    def counted(*args: Any) -> Any:
        calls[name] += 1
        return function(*args)

    monkeypatch.setattr(module, name, counted)


async def test_only_nodes_with_tasks_learn_of_other_nodes() -> None:
    async with running_mesh() as mesh:
        (task,) = mesh.cluster.running(mesh.service_id)
        others = mesh.views.keys() - {task.node_id}
        sent_before = {node_id: len(mesh.views[node_id].messages) for node_id in others}

        await mesh.cluster.store.update(lambda tx: tx.nodes.create(worker_node(999)))
        await mesh.cluster.settle(lambda: "w999" in mesh.list_members(task.node_id))
        await mesh.wait_confirmed()

        assert mesh.list_members(task.node_id) == {task.id, "m1", "w999", *mesh.views}
        assert all(mesh.list_members(node_id) == {node_id, task.id} for node_id in others)
        updated = {id_ for id_ in others if len(mesh.views[id_].messages) != sent_before[id_]}
        assert updated == {id_ for id_ in others if "w999" in mesh.list_partners(id_)}
        assert len(updated) <= 4


async def test_nodes_get_four_mutual_probe_partners_that_are_up() -> None:
    async with running_mesh() as mesh:
        assert mesh.list_partners("w20") == {"w19", "w2", "w21", "w22"}

        node = mesh.cluster.store.view().nodes.require("w21")
        down = replace(node, status=replace(node.status, State=NodeState.DOWN))
        await mesh.cluster.store.update(lambda tx: tx.nodes.update(down))
        await mesh.cluster.settle(lambda: "w21" not in mesh.list_partners("w20"))
        await mesh.wait_confirmed()

        assert mesh.list_partners("w20") == {"w19", "w2", "w22", "w23"}
        pairs = {(id_, other) for id_ in mesh.views for other in mesh.list_partners(id_)}
        assert {(a, b) for a, b in pairs if b in mesh.views and (b, a) not in pairs} == set()


async def test_change_is_built_and_encoded_once_for_all_nodes(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    async with running_mesh() as mesh:
        (task,) = mesh.cluster.running(mesh.service_id)
        calls: Counter[str] = Counter()
        count_calls(monkeypatch, calls, overlay_networks, "build_network_member")
        count_calls(monkeypatch, calls, overlay_messages, "change_to_wire")

        unhealthy = replace(task, status=replace(task.status, Err=UNHEALTHY))
        await mesh.cluster.store.update(lambda tx: tx.tasks.update(unhealthy))
        await mesh.wait_confirmed()

        assert mesh.has_targets(0)
        assert calls == {"build_network_member": 1, "change_to_wire": 1}


async def test_node_of_a_changed_task_is_updated_first() -> None:
    async with running_mesh() as mesh:
        mesh.updated_ids.clear()
        (task,) = mesh.cluster.running(mesh.service_id)

        unhealthy = replace(task, status=replace(task.status, Err=UNHEALTHY))
        await mesh.cluster.store.update(lambda tx: tx.tasks.update(unhealthy))
        await mesh.wait_confirmed()

        assert (mesh.updated_ids[0], len(mesh.updated_ids)) == (task.node_id, NODES)


async def test_targets_that_exceed_a_message_are_split_and_rejoined(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(overlay_messages, "_IDS_PER_ITEM", 1)
    monkeypatch.setattr(overlay_messages, "_IDS_PER_MESSAGE", 2000)
    ids = [f"{number:025}" for number in range(5000)]
    service = OverlayService(id="web", names=("web",), targets=dict.fromkeys(ids, 1))
    removal = TargetsChange(service_id="api", removed=tuple(ids))
    change = NetworkUpdate(
        network_id="net", services=(service,), targets=(removal,), removed_members=tuple(ids)
    )

    messages = [*overlay_messages.split_update(OverlayUpdate(networks=(change,), sequence=1))]

    (joined,) = reduce(merge_updates, map(from_wire, messages)).networks
    assert max(message.ByteSize() for message in messages) < 2000 * 35
    assert joined == replace(
        change,
        services=(replace(service, targets={}),),
        targets=(TargetsChange(service_id="web", targets=service.targets), removal),
    )


def test_reader_that_falls_behind_gets_the_net_change_or_starts_again() -> None:
    feed = Feed("net")

    def put(member_id: str, address: str | None) -> None:
        member = Member(id=member_id, addresses=(address,)) if address else None
        feed.commit(CurrentValues(members={member_id: member}))

    for member_id, address in (("a", "1"), ("b", "2"), ("b", "3"), ("a", None)):
        put(member_id, address)
    update = feed.read(1)
    for number in range(2000):
        put("b", str(number))

    assert (update.members, update.removed_members) == ((Member(id="b", addresses=("3",)),), ("a",))
    assert not feed.has_history_since(1)
    assert feed.has_history_since(feed.version - 1000)

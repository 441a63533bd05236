"""Nodes hear of networks, of who is on them, and who may be given something to do."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager, suppress
from functools import partial
from ipaddress import ip_network
from secrets import token_bytes

import pytest
from msgspec.structs import replace

from api.addresses import AddressOutside
from api.cluster_errors import FailedPrecondition
from api.errors import SkepError
from api.types.cluster_networks import (
    EndpointSpec,
    NetworkAttachmentConfig,
    NetworkSpec,
    PortConfig,
)
from api.types.container_spec import ContainerSpec
from api.types.networks import SubnetStatus
from api.types.objects import Driver
from api.types.overlay import Member, NetworkUpdate, OverlayKey, OverlayService
from api.types.services import ServiceSpec
from api.types.tasks import UNHEALTHY, TaskState, TaskStatus
from manager.cluster.attachments import AttachmentRequest, NotAttachable, attach, prune_attachments
from manager.cluster.networks.create import add_network, ingress_network
from manager.cluster.networks.inspect import inspect_network
from manager.cluster.services.inspect import inspect_service
from manager.cluster.tasks.render import to_api as task_to_api
from manager.core.dispatcher.network_members import is_target
from manager.core.dispatcher.node_status import mark_unknown
from manager.core.objects.network import Network
from manager.core.objects.task import Task
from manager.loops.network_keys import NetworkKeyLoop
from manager.loops.overlays import OverlayLoop
from tests.fakes.service_cluster import ServiceCluster, service_cluster
from tests.unit.manager.core.orchestrator.world import GLOBAL, replicas, spec

S = TaskState
NET = NetworkAttachmentConfig(Target="net", Aliases=["alias"])


class NodeView:
    """What one node was told, folded together."""

    def __init__(self) -> None:
        self.networks: dict[str, tuple[dict[str, Member], dict[str, OverlayService]]] = {}
        self.keys: tuple[OverlayKey, ...] = ()
        self.sequence = 0
        self.messages: list[NetworkUpdate] = []

    def hear(self, change: NetworkUpdate) -> None:
        """Take in a change."""
        if change.is_gone:
            del self.networks[change.network_id]
            return
        if change.network is not None:
            self.networks[change.network_id] = {}, {}
        members, services = self.networks[change.network_id]
        members.update({member.id: member for member in change.members})
        services.update({service.id: service for service in change.services})
        for member in change.removed_members:
            del members[member]
        for each in change.removed_services:
            del services[each]
        for part in change.targets:
            before = services[part.service_id].targets
            assert set(part.removed) <= {*before, *part.targets}
            targets = part.applied(before)
            services[part.service_id] = replace(services[part.service_id], targets=targets)
        self.messages.append(change)

    def targets(self, network_id: str, service_id: str) -> set[str]:
        """Return the targets of a service."""
        if network_id not in self.networks:
            return set()
        service = self.networks[network_id][1].get(service_id)
        return set(service.targets) if service is not None else set()


class OverlayHarness:
    """A cluster with a network, and nodes that listen."""

    def __init__(self, cluster: ServiceCluster, *, takes_targets: bool) -> None:
        self.cluster = cluster
        self.takes_targets = takes_targets
        self.loop = OverlayLoop(cluster.store, cluster.clock, cluster.sessions)
        self.ears = {node_id: NodeView() for node_id in cluster.agents}
        self._listening: dict[str, asyncio.Task[None]] = {}

    def begin(self, node_id: str) -> None:
        """Let a node hear what it is told."""
        self._listening[node_id] = asyncio.create_task(self.listen(node_id))

    async def hang_up(self, node_id: str) -> None:
        """Let its connection break."""
        listening = self._listening.pop(node_id)
        listening.cancel()
        await asyncio.gather(listening, return_exceptions=True)

    async def close(self) -> None:
        """Let all of them break."""
        for each in list(self._listening):
            await self.hang_up(each)

    async def listen(self, node_id: str) -> None:
        """Hear all that a node is told."""
        session_id = self.cluster.agents[node_id].session_id
        ear = self.ears[node_id]
        with suppress(SkepError):
            told = self.loop.changes(node_id, session_id, takes_targets=self.takes_targets)
            async for news in told:
                if news.is_complete:
                    ear.networks.clear()
                    ear.keys = ()
                ear.keys = ear.keys if news.keys is None else news.keys
                for change in news.networks:
                    ear.hear(change)
                ear.sequence = news.sequence


@asynccontextmanager
async def overlay_harness(*, takes_targets: bool = True) -> AsyncIterator[OverlayHarness]:
    """Lend a cluster of two workers with a network `net`."""
    async with service_cluster(workers=2) as cluster:
        network = Network(id="net", spec=NetworkSpec(Name="net_name", Attachable=True))
        await cluster.store.update(lambda tx: add_network(tx, network))
        made = OverlayHarness(cluster, takes_targets=takes_targets)
        running = asyncio.ensure_future(made.loop.run())
        for each in made.ears:
            made.begin(each)
        try:
            yield made
        finally:
            running.cancel()
            await asyncio.gather(running, return_exceptions=True)
            await made.close()


def on_net(number: int) -> ServiceSpec:
    """Return a service of so many tasks on the network."""
    return spec(replicas(number), Networks=[NET])


async def test_every_node_of_a_network_hears_of_all_its_tasks() -> None:
    """With addresses of their own, the service's address, and its names."""
    async with overlay_harness() as it:
        service_id = await it.cluster.create(on_net(2))
        await it.cluster.settle(
            lambda: all(len(ear.targets("net", service_id)) == 2 for ear in it.ears.values())
        )

        members, services = it.ears["w1"].networks["net"]
        service = it.cluster.service(service_id)
        assert services[service_id].names == (service.spec.Name, "alias")
        assert len(services[service_id].addresses) == 1
        given = {address for member in members.values() for address in member.addresses}
        assert len(given | set(services[service_id].addresses)) == 3
        assert {member.node_id for member in members.values()} == {"w1", "w2"}


def with_hostname(hostname: str) -> ServiceSpec:
    """Return a service of one task with this host name."""
    wanted = on_net(1)
    container = ContainerSpec(Image="a", Hostname=hostname)
    return replace(wanted, TaskTemplate=replace(wanted.TaskTemplate, ContainerSpec=container))


def owners(it: OverlayHarness, name: str) -> set[str]:
    """Return the members that any node knows by a name."""
    networks = [ear.networks["net"][0] for ear in it.ears.values() if "net" in ear.networks]
    return {id_ for members in networks for id_, member in members.items() if name in member.names}


async def test_hostname_of_a_replaced_task_passes_to_its_successor() -> None:
    """Even while the old task has not ended, as on a node that is down."""
    async with overlay_harness() as it:
        wanted = with_hostname("db-{{.Task.Slot}}")
        service_id = await it.cluster.create(wanted)
        await it.cluster.settle(lambda: len(it.cluster.running(service_id)) == 1)
        (old,) = it.cluster.running(service_id)
        await it.cluster.settle(lambda: owners(it, "db-1") == {old.id})
        it.cluster.agents[old.node_id].holds_stops = True

        await it.cluster.cluster.change_node(
            old.node_id, lambda node: replace(node, status=replace(node.status, State="down"))
        )

        await it.cluster.settle(lambda: len(owners(it, "db-1") - {old.id}) == 1)
        await it.cluster.settle(lambda: old.id not in owners(it, "db-1"))


@pytest.mark.parametrize("hostname", ["web", "Alias"])
async def test_hostname_does_not_bypass_the_virtual_address(hostname: str) -> None:
    async with overlay_harness() as it:
        service_id = await it.cluster.create(with_hostname(hostname))
        await it.cluster.settle(lambda: any(e.targets("net", service_id) for e in it.ears.values()))

        assert owners(it, hostname) == set()


async def test_api_shows_one_address_on_ingress_and_counts_all() -> None:
    """Nodes still get the IPv6 addresses, for ports that are published on IPv6."""
    async with overlay_harness() as it:
        network, env = ingress_network(), it.cluster.cluster.env
        await it.cluster.store.update(lambda tx: add_network(tx, network))
        endpoint = EndpointSpec(Ports=[PortConfig(Protocol="tcp", TargetPort=80)])
        service_id = await it.cluster.create(replace(spec(replicas(1)), EndpointSpec=endpoint))
        await it.cluster.settle(lambda: bool(it.ears["w1"].targets(network.id, service_id)))
        (task,) = it.cluster.running(service_id)
        members = it.ears["w1"].networks[network.id][0]

        service = await inspect_service(env, service_id, insert_defaults=False)
        (attachment,) = task_to_api(task, it.cluster.store.view()).NetworksAttachments
        status = (await inspect_network(env, "ingress", is_verbose=False)).Status

        assert [":" in vip.Addr for vip in service.Endpoint.VirtualIPs] == [False]
        assert [":" in address for address in attachment.Addresses] == [False]
        assert [":" in address for address in members[task.id].addresses] == [False, True]
        # The network's and the broadcast address, the gateway and the virtual address.
        used = 4 + len(members)
        subnet = ip_network(attachment.Addresses[0], strict=False)
        assert status.IPAM.Subnets[str(subnet)] == SubnetStatus(
            IPsInUse=used, DynamicIPsAvailable=subnet.num_addresses - used
        )


async def test_a_task_is_no_target_before_it_runs_and_none_when_it_is_to_end() -> None:
    """It is a member all the while, so that what it has goes on."""
    async with overlay_harness() as it:
        for agent in it.cluster.agents.values():
            agent.outcome = lambda _: S.STARTING
            agent.holds_stops = True
        service_id = await it.cluster.create(on_net(2))
        await it.cluster.settle(
            lambda: all(len(ear.networks.get("net", ({}, {}))[0]) == 2 for ear in it.ears.values())
        )
        assert it.ears["w1"].targets("net", service_id) == set()

        for agent in it.cluster.agents.values():
            agent.outcome = lambda _: S.RUNNING
            await agent.work()
        await it.cluster.settle(lambda: len(it.ears["w1"].targets("net", service_id)) == 2)
        await it.cluster.change(service_id, replace(on_net(1), Name=it_name(it, service_id)))
        await it.cluster.settle(lambda: len(it.ears["w1"].targets("net", service_id)) == 1)
        assert len(it.ears["w1"].networks["net"][0]) == 2


async def test_a_task_is_no_target_while_its_node_is_down() -> None:
    """A global service keeps it there; others must not be led to a machine that is silent."""
    async with overlay_harness() as it:
        everywhere = spec(GLOBAL, Networks=[NET])
        service_id = await it.cluster.create(everywhere)
        await it.cluster.settle(lambda: len(it.ears["w1"].targets("net", service_id)) == 2)
        tasks = {task.id for task in it.cluster.running(service_id)}

        async def become(state: str) -> None:
            await it.cluster.cluster.change_node(
                "w2", lambda n: replace(n, status=replace(n.status, State=state))
            )

        await become("down")
        await it.cluster.settle(lambda: len(it.ears["w1"].targets("net", service_id)) == 1)
        await become("ready")
        await it.cluster.settle(lambda: it.ears["w1"].targets("net", service_id) == tasks)


def it_name(it: OverlayHarness, service_id: str) -> str:
    """Return the service's name."""
    return it.cluster.service(service_id).spec.Name


async def test_a_node_without_tasks_on_a_network_hears_nothing_of_it() -> None:
    """And of its end, when the last task there is gone."""
    async with overlay_harness() as it:
        service_id = await it.cluster.create(on_net(1))
        await it.cluster.settle(
            lambda: any(ear.targets("net", service_id) for ear in it.ears.values())
        )

        (has,) = [ear for ear in it.ears.values() if "net" in ear.networks]
        await it.cluster.change(service_id, replace(on_net(0), Name=it_name(it, service_id)))
        await it.cluster.settle(lambda: "net" not in has.networks)


async def test_all_nodes_are_on_the_ingress_network_and_hear_of_published_ports() -> None:
    """With addresses that no task has."""
    async with overlay_harness() as it:
        network = ingress_network()
        await it.cluster.store.update(lambda tx: add_network(tx, network))
        endpoint = EndpointSpec(Ports=[PortConfig(Protocol="tcp", TargetPort=80)])
        service_id = await it.cluster.create(
            replace(spec(replicas(1)), EndpointSpec=endpoint, Name="web")
        )
        await it.cluster.settle(
            lambda: all(ear.targets(network.id, service_id) for ear in it.ears.values())
        )

        members, services = it.ears["w1"].networks[network.id]
        assert {"w1", "w2"} < set(members)
        assert services[service_id].ports[0].PublishedPort == 30000
        assert len({member.addresses for member in members.values()}) == len(members)


def test_a_task_that_is_found_unhealthy_is_no_target_while_it_ends() -> None:
    """Its node stops it only then."""
    well = Task(
        id="t",
        node_id="n",
        desired_state=S.RUNNING,
        status=TaskStatus(State=S.RUNNING, Err="what was wrong before it ran"),
    )

    assert is_target(well)
    assert not is_target(replace(well, status=replace(well.status, Err=UNHEALTHY)))


async def test_a_node_that_is_removed_is_on_the_ingress_network_no_more() -> None:
    """No table keeps an entry for it, and no tunnel takes in what it sends."""
    async with overlay_harness() as it:
        network = ingress_network()
        await it.cluster.store.update(lambda tx: add_network(tx, network))
        ear = it.ears["w1"]
        await it.cluster.settle(
            lambda: {"w1", "w2"} <= set(ear.networks.get(network.id, ({}, {}))[0])
        )

        await it.cluster.store.update(lambda tx: tx.nodes.remove("w2"))

        await it.cluster.settle(lambda: "w2" not in ear.networks[network.id][0])


def once() -> Callable[[], bool]:
    """Return a condition that is met at the second look."""
    looks = iter((False, True))
    return lambda: next(looks)


async def test_settled_waits_for_every_node_and_not_for_ever() -> None:
    """A task is stopped when all know, or after a while."""
    async with overlay_harness() as it:
        service_id = await it.cluster.create(on_net(2))
        await it.cluster.settle(
            lambda: all(len(ear.targets("net", service_id)) == 2 for ear in it.ears.values())
        )
        sessions = {each: agent.session_id for each, agent in it.cluster.agents.items()}

        waiting = asyncio.ensure_future(it.loop.wait_settled("w1", sessions["w1"], 1000.0))
        it.loop.confirm("w1", sessions["w1"], it.ears["w1"].sequence)
        await it.cluster.settle(once())
        assert not waiting.done()
        it.loop.confirm("w2", sessions["w2"], it.ears["w2"].sequence)
        await it.cluster.settle(waiting.done)
        assert waiting.result()

        await it.cluster.change(service_id, replace(on_net(3), Name=it_name(it, service_id)))
        await it.cluster.settle(lambda: len(it.ears["w1"].targets("net", service_id)) == 3)
        late = asyncio.ensure_future(it.loop.wait_settled("w1", sessions["w1"], 1.0))
        await it.cluster.settle(late.done)
        assert not late.result()


async def test_settled_waits_for_nodes_that_have_not_come_to_a_new_leader_yet() -> None:
    """They may still lead to a task that others have come to end."""
    async with overlay_harness() as it:
        sessions = {each: agent.session_id for each, agent in it.cluster.agents.items()}
        await it.cluster.settle(lambda: all(ear.sequence for ear in it.ears.values()))
        for each, session_id in sessions.items():
            it.loop.confirm(each, session_id, it.ears[each].sequence)
        before = it.cluster.store.view().nodes.need("w2")
        await it.cluster.cluster.change_node("w2", mark_unknown)

        waiting = asyncio.ensure_future(it.loop.wait_settled("w1", sessions["w1"], 1000.0))
        for _ in range(20):
            await it.cluster.settle(once())
        while_it_is_away = waiting.done()
        await it.cluster.cluster.change_node("w2", lambda node: replace(node, status=before.status))
        await it.cluster.settle(waiting.done)

        assert not while_it_is_away
        assert waiting.result()


async def test_settled_waits_for_a_node_whose_connection_broke() -> None:
    """It leads to the task until it is back and has heard, or is known to be down."""
    async with overlay_harness() as it:
        sessions = {each: agent.session_id for each, agent in it.cluster.agents.items()}
        await it.cluster.settle(lambda: all(ear.sequence for ear in it.ears.values()))
        it.loop.confirm("w1", sessions["w1"], it.ears["w1"].sequence)
        await it.hang_up("w2")

        waiting = asyncio.ensure_future(it.loop.wait_settled("w1", sessions["w1"], 1000.0))
        for _ in range(20):
            await it.cluster.settle(once())
        while_it_is_away = waiting.done()
        it.ears["w2"].sequence = 0
        it.begin("w2")
        await it.cluster.settle(lambda: it.ears["w2"].sequence > 0)
        before_it_confirmed = waiting.done()
        it.loop.confirm("w2", sessions["w2"], it.ears["w2"].sequence)
        await it.cluster.settle(waiting.done)

        assert (while_it_is_away, before_it_confirmed) == (False, False)
        assert waiting.result()


async def test_a_task_more_costs_a_node_one_target_however_many_there_are() -> None:
    """Services are told whole once; after that who comes, and who goes."""
    async with overlay_harness() as it:
        service_id = await it.cluster.create(on_net(8))
        ear = it.ears["w1"]
        await it.cluster.settle(lambda: len(ear.targets("net", service_id)) == 8)
        ear.messages.clear()

        await it.cluster.change(service_id, replace(on_net(9), Name=it_name(it, service_id)))
        await it.cluster.settle(lambda: len(ear.targets("net", service_id)) == 9)
        more = [part for message in ear.messages for part in message.targets]
        ear.messages.clear()
        await it.cluster.change(service_id, replace(on_net(3), Name=it_name(it, service_id)))
        await it.cluster.settle(lambda: len(ear.targets("net", service_id)) == 3)

        assert [1] == [len(each.targets) for each in more]
        parts = [part for message in ear.messages for part in message.targets]
        assert 6 == sum(len(each.removed) for each in parts)
        assert not any(each.targets for each in parts)


async def test_an_older_node_is_told_services_whole() -> None:
    """It knows no changes of targets alone, and would miss them."""
    async with overlay_harness(takes_targets=False) as it:
        service_id = await it.cluster.create(on_net(2))
        ear = it.ears["w1"]
        await it.cluster.settle(lambda: len(ear.targets("net", service_id)) == 2)
        await it.cluster.change(service_id, replace(on_net(3), Name=it_name(it, service_id)))
        await it.cluster.settle(lambda: len(ear.targets("net", service_id)) == 3)

        assert not any(message.targets for message in ear.messages)


async def test_a_container_gets_a_place_and_gives_it_up() -> None:
    """The same one when it asks again; others have others."""
    async with overlay_harness() as it:
        store, clock = it.cluster.store, it.cluster.clock

        network, first = await attach(
            store, clock, "w1", "c1", AttachmentRequest("net_name", ["db"])
        )
        _, again = await attach(store, clock, "w1", "c1", AttachmentRequest("net", ["db"]))
        _, other = await attach(store, clock, "w2", "c2", AttachmentRequest("net", ["web"]))

        assert network.id == "net"
        assert first == again != other
        await it.cluster.settle(
            lambda: (
                {("db",), ("web",)}
                == {each.names for each in it.ears["w1"].networks.get("net", ({}, {}))[0].values()}
            )
        )
        await prune_attachments(store, "w1", [])
        await it.cluster.settle(lambda: "net" not in it.ears["w1"].networks)
        assert len(it.ears["w2"].networks["net"][0]) == 1


async def test_a_container_gets_the_address_that_it_asks_for() -> None:
    """Another one instead of the one that it had; nobody else's, and none from elsewhere."""
    async with overlay_harness() as it:
        store, clock = it.cluster.store, it.cluster.clock
        _, chosen = await attach(store, clock, "w1", "c1", AttachmentRequest("net", []))
        wish = chosen[0].partition("/")[0].rpartition(".")[0] + ".77"

        _, first = await attach(store, clock, "w1", "c1", AttachmentRequest("net", [], [wish]))
        with pytest.raises(FailedPrecondition, match="Address already in use"):
            await attach(store, clock, "w2", "c2", AttachmentRequest("net", [], [wish]))
        with pytest.raises(AddressOutside, match=r"192\.0\.2\.9: it does not belong"):
            await attach(store, clock, "w2", "c2", AttachmentRequest("net", [], ["192.0.2.9"]))

        assert [f"{wish}/24"] == first
        assert not store.view().tasks.by(node="w2")


async def test_who_gets_no_place_hears_why() -> None:
    """And nothing is left of the attempt."""
    async with overlay_harness() as it:
        store, clock = it.cluster.store, it.cluster.clock
        closed = Network(id="closed", spec=NetworkSpec(Name="closed"))
        await store.update(lambda tx: add_network(tx, closed))

        with pytest.raises(NotAttachable):
            await attach(store, clock, "w1", "c1", AttachmentRequest("closed", []))
        assert not store.view().tasks.by(node="w1")


async def test_keys_go_to_the_nodes_of_encrypted_networks_alone() -> None:
    """Who has no part in a network cannot read it; who has none any more is told to forget."""
    async with overlay_harness() as it:
        store = it.cluster.store
        driver = Driver(Name="overlay", Options={"encrypted": ""})
        secret = Network(id="secret", spec=NetworkSpec(Name="secret", DriverConfiguration=driver))
        await store.update(lambda tx: add_network(tx, secret))
        keys = NetworkKeyLoop(store, it.cluster.clock, lambda: 0, partial(token_bytes, 32))
        running = asyncio.ensure_future(keys.run())
        attached = NetworkAttachmentConfig(Target="secret")
        service_id = await it.cluster.create(spec(replicas(1), Networks=[attached]))
        await it.cluster.settle(lambda: any(len(ear.keys) == 3 for ear in it.ears.values()))

        (has,) = [ear for ear in it.ears.values() if "secret" in ear.networks]
        assert [ear.keys for ear in it.ears.values() if ear is not has] == [()]
        gone = replace(spec(replicas(0), Networks=[attached]), Name=it_name(it, service_id))
        await it.cluster.change(service_id, gone)
        await it.cluster.settle(lambda: has.keys == ())
        running.cancel()

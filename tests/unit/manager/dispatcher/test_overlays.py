"""Nodes receive their overlay networks: members, services, load balancer targets and keys."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from functools import partial
from ipaddress import ip_network
from secrets import token_bytes

import pytest
from msgspec.structs import replace

from manager.allocator.network_keys import NetworkKeyLoop
from manager.dispatcher.attachments import (
    AttachmentRequest,
    NotAttachable,
    attach,
    prune_attachments,
)
from manager.dispatcher.core.outdated_nodes import LINGER_S, may_linger
from manager.dispatcher.core.reachability import is_node_reachable
from manager.networks.operations import add_network, new_ingress_network
from manager.networks.queries import inspect_network
from manager.services.queries import inspect_service
from manager.state.core.query import Rows
from manager.state.objects.access import ACCESS_SETTINGS_ID, AccessSettings
from manager.state.objects.network import Network
from manager.state.objects.task import Task
from manager.state.queries.node_status import (
    mark_disconnected,
    mark_down,
    mark_paused,
    mark_unknown,
    mark_unreachable,
)
from manager.state.queries.targets import is_target
from manager.tasks.render import to_api as task_to_api
from skep.api.addresses import AddressOutside
from skep.api.cluster_errors import FailedPrecondition
from skep.api.types.auth.access import AccessPolicy, AccessScope
from skep.api.types.cluster_networks import (
    EndpointSpec,
    NetworkAttachmentConfig,
    NetworkSpec,
    PortConfig,
)
from skep.api.types.container_spec import ContainerSpec
from skep.api.types.monitoring.node_health import BrokenPath, PathFault
from skep.api.types.networks import SubnetStatus
from skep.api.types.objects import Driver
from skep.api.types.services import ServiceSpec
from skep.api.types.tasks import UNHEALTHY, Placement, TaskState, TaskStatus
from skep.process.bursts import BurstCoalescer
from skep.process.tasks import cancel
from tests.unit.manager.dispatcher.overlay_harness import (
    NET,
    OverlayHarness,
    on_net,
    overlay_harness,
)
from tests.unit.manager.orchestrator.core.world import GLOBAL, replicas, spec

S = TaskState


async def test_every_node_of_a_network_receives_all_its_tasks() -> None:
    """Each task has its own address, and the service has a VIP and DNS names."""
    async with overlay_harness() as harness:
        service_id = await harness.cluster.create(on_net(2))
        await harness.cluster.settle(
            lambda: all(
                len(view.targets("net", service_id)) == 2 for view in harness.views.values()
            )
        )

        members, services = harness.views["w1"].networks["net"]
        service = harness.cluster.service(service_id)
        assert services[service_id].names == (service.spec.Name, "alias")
        assert len(services[service_id].addresses) == 1
        addresses = {address for member in members.values() for address in member.addresses}
        assert len(addresses | set(services[service_id].addresses)) == 3
        assert {member.node_id for member in members.values()} == {"w1", "w2"}


def with_hostname(hostname: str) -> ServiceSpec:
    """Return a service of one task with this host name."""
    service_spec = on_net(1)
    container = ContainerSpec(Image="a", Hostname=hostname)
    return replace(
        service_spec, TaskTemplate=replace(service_spec.TaskTemplate, ContainerSpec=container)
    )


def owners(harness: OverlayHarness, name: str) -> set[str]:
    """Return the members that any node knows by a name."""
    networks = [
        view.networks["net"][0] for view in harness.views.values() if "net" in view.networks
    ]
    return {id_ for members in networks for id_, member in members.items() if name in member.names}


async def test_hostname_of_a_replaced_task_passes_to_its_successor() -> None:
    """Even while the old task has not ended, as on a node that is down."""
    async with overlay_harness() as harness:
        service_spec = with_hostname("db-{{.Task.Slot}}")
        service_id = await harness.cluster.create(service_spec)
        await harness.cluster.settle(lambda: len(harness.cluster.running(service_id)) == 1)
        (old,) = harness.cluster.running(service_id)
        await harness.cluster.settle(lambda: owners(harness, "db-1") == {old.id})
        harness.cluster.agents[old.node_id].holds_stops = True

        await harness.cluster.cluster.change_node(
            old.node_id, lambda node: replace(node, status=replace(node.status, State="down"))
        )

        await harness.cluster.settle(lambda: len(owners(harness, "db-1") - {old.id}) == 1)
        await harness.cluster.settle(lambda: old.id not in owners(harness, "db-1"))


@pytest.mark.parametrize("hostname", ["web", "Alias"])
async def test_hostname_does_not_bypass_the_virtual_address(hostname: str) -> None:
    async with overlay_harness() as harness:
        service_id = await harness.cluster.create(with_hostname(hostname))
        await harness.cluster.settle(
            lambda: any(e.targets("net", service_id) for e in harness.views.values())
        )

        assert owners(harness, hostname) == set()


async def test_api_shows_one_address_on_ingress_and_counts_all() -> None:
    """Nodes still get the IPv6 addresses, for ports that are published on IPv6."""
    async with overlay_harness() as harness:
        network, env = new_ingress_network(), harness.cluster.cluster.env
        await harness.cluster.store.update(lambda tx: add_network(tx, network))
        endpoint = EndpointSpec(Ports=[PortConfig(Protocol="tcp", TargetPort=80)])
        service_id = await harness.cluster.create(replace(spec(replicas(1)), EndpointSpec=endpoint))
        await harness.cluster.settle(
            lambda: bool(harness.views["w1"].targets(network.id, service_id))
        )
        (task,) = harness.cluster.running(service_id)
        members = harness.views[task.node_id].networks[network.id][0]

        service = await inspect_service(env, service_id, insert_defaults=False)
        (attachment,) = task_to_api(task, harness.cluster.store.view()).NetworksAttachments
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


async def test_task_is_not_a_target_before_it_runs_or_while_it_stops() -> None:
    """It stays a member, so that its open connections continue."""
    async with overlay_harness() as harness:
        for agent in harness.cluster.agents.values():
            agent.outcome = lambda _: S.STARTING
            agent.holds_stops = True
        service_id = await harness.cluster.create(on_net(2))
        await harness.cluster.settle(
            lambda: all(
                len(view.networks.get("net", ({}, {}))[0]) == 2 for view in harness.views.values()
            )
        )
        assert harness.views["w1"].targets("net", service_id) == set()

        for agent in harness.cluster.agents.values():
            agent.outcome = lambda _: S.RUNNING
            await agent.work()
        await harness.cluster.settle(
            lambda: len(harness.views["w1"].targets("net", service_id)) == 2
        )
        await harness.cluster.change(
            service_id, replace(on_net(1), Name=service_name(harness, service_id))
        )
        await harness.cluster.settle(
            lambda: len(harness.views["w1"].targets("net", service_id)) == 1
        )
        assert len(harness.views["w1"].networks["net"][0]) == 2


async def test_task_is_not_a_target_while_its_node_is_down() -> None:
    """A global service keeps the task, but traffic must not go to a dead machine."""
    async with overlay_harness() as harness:
        everywhere = spec(GLOBAL, Networks=[NET])
        service_id = await harness.cluster.create(everywhere)
        await harness.cluster.settle(
            lambda: len(harness.views["w1"].targets("net", service_id)) == 2
        )
        tasks = {task.id for task in harness.cluster.running(service_id)}

        async def set_state(state: str) -> None:
            await harness.cluster.cluster.change_node(
                "w2", lambda n: replace(n, status=replace(n.status, State=state))
            )

        await set_state("down")
        await harness.cluster.settle(
            lambda: len(harness.views["w1"].targets("net", service_id)) == 1
        )
        await set_state("ready")
        await harness.cluster.settle(
            lambda: harness.views["w1"].targets("net", service_id) == tasks
        )


async def test_global_task_of_a_down_node_serves_only_as_the_last_resort() -> None:
    async with overlay_harness() as harness:
        cluster, view = harness.cluster, harness.views["w2"]
        service_id = await cluster.create(spec(GLOBAL, Networks=[NET]))
        await cluster.settle(lambda: len(view.targets("net", service_id)) == 2)
        tasks = {task.node_id: {task.id} for task in cluster.running(service_id)}

        await cluster.cluster.change_node("w2", partial(mark_down, is_serving=True))
        await cluster.settle(lambda: view.targets("net", service_id) == tasks["w1"])
        await cluster.cluster.change_node("w1", mark_unreachable)

        await cluster.settle(lambda: view.targets("net", service_id) == tasks["w2"])


async def test_tasks_of_a_down_node_keep_their_traffic_until_they_are_replaced() -> None:
    async with overlay_harness() as harness:
        cluster, view = harness.cluster, harness.views["w1"]
        service_id = await cluster.create(on_net(2))
        await cluster.settle(lambda: len(view.targets("net", service_id)) == 2)
        (old,) = [task for task in cluster.running(service_id) if task.node_id == "w2"]
        cluster.agents["w2"].holds_stops = True

        def is_replaced() -> bool:
            assert len(view.targets("net", service_id)) >= 2
            return old.id not in view.targets("net", service_id)

        await cluster.cluster.change_node("w2", partial(mark_down, is_serving=True))
        await cluster.settle(is_replaced)

        assert old.id in view.networks["net"][0]  # the absent node may still send to it


async def test_task_stays_on_a_down_node_beside_a_task_that_cannot_leave() -> None:
    """That task could not answer a replacement, whose address its node never learns."""
    async with overlay_harness() as harness:
        cluster = harness.cluster
        hostname = cluster.cluster.node("w2").description.Hostname
        on_w2 = Placement(Constraints=[f"node.hostname=={hostname}"])
        web_id = await cluster.create(on_net(2))
        await cluster.settle(lambda: len(cluster.running(web_id)) == 2)
        db_id = await cluster.create(
            replace(spec(replicas(1), Networks=[NET], Placement=on_w2), Name="db")
        )
        await cluster.settle(lambda: len(cluster.running(db_id)) == 1)
        (web,) = [task for task in cluster.running(web_id) if task.node_id == "w2"]
        cluster.agents["w2"].holds_stops = True

        await cluster.cluster.change_node("w2", partial(mark_down, is_serving=True))
        for _ in range(20):
            await cluster.settle(true_on_second_call())
        assert len(cluster.tasks(web_id)) == 2
        assert "shares a network with db.1" in task_to_api(web, cluster.store.view()).Status.Err
        await cluster.cluster.change_node("w2", mark_unreachable)

        await cluster.settle(lambda: [t.node_id for t in cluster.running(web_id)] == ["w1"] * 2)


@pytest.mark.parametrize(
    ("is_host_up", "fault", "has_older_nodes", "expected"),
    [
        (False, None, False, True),
        (False, PathFault.LOSES_LARGE_PACKETS, False, True),
        (False, PathFault.SILENT, False, False),
        (False, None, True, False),
        (True, None, True, True),
        (True, PathFault.BLOCKED, False, False),
    ],
)
async def test_peer_decides_whether_an_absent_node_is_within_reach(
    is_host_up: bool, fault: PathFault | None, has_older_nodes: bool, expected: bool
) -> None:
    async with overlay_harness() as harness:
        service_id = await harness.cluster.create(on_net(2))
        await harness.cluster.settle(lambda: len(harness.cluster.running(service_id)) == 2)
        paths = {"w1": BrokenPath(node_id="w2", address="", fault=fault, port=1)} if fault else {}

        actual = is_node_reachable(
            harness.cluster.store.view(),
            "w2",
            paths,
            is_host_up=is_host_up,
            has_older_nodes=has_older_nodes,
        )

        assert actual is expected


async def test_wait_settled_waits_neither_for_a_full_disk_nor_for_a_dead_machine() -> None:
    async with overlay_harness() as harness:
        cluster, session_id = harness.cluster, harness.cluster.agents["w1"].session_id
        await cluster.settle(lambda: all(view.sequence for view in harness.views.values()))
        harness.loop.confirm("w1", session_id, harness.views["w1"].sequence)
        await harness.disconnect("w2")
        await cluster.cluster.change_node("w1", mark_paused)
        await cluster.cluster.change_node("w2", lambda n: mark_unreachable(mark_disconnected(n)))

        waiting = asyncio.ensure_future(harness.loop.wait_settled("w1", session_id, 1000.0))
        await cluster.settle(waiting.done)

        assert waiting.result()


async def scale_down_beside_absent_node(
    harness: OverlayHarness, count: int, new_count: int
) -> Task:
    """Disconnect w2, then scale a service down; return a task that w1 has yet to stop."""
    cluster = harness.cluster
    on_w1 = Placement(Constraints=["node.id==w1"])
    service_id = await cluster.create(spec(replicas(count), Networks=[NET], Placement=on_w1))
    await cluster.settle(lambda: len(cluster.running(service_id)) == count)
    cluster.agents["w1"].holds_stops = True
    await harness.disconnect("w2")
    await cluster.cluster.change_node("w2", mark_disconnected)
    await cluster.change(service_id, spec(replicas(new_count), Networks=[NET], Placement=on_w1))
    await cluster.settle(lambda: len(cluster.running(service_id)) == new_count)
    return next(task for task in cluster.tasks(service_id) if task.desired_state > S.RUNNING)


async def run_client_on_w2(harness: OverlayHarness) -> None:
    on_w2 = Placement(Constraints=["node.id==w2"])
    client = replace(spec(replicas(1), Networks=[NET], Placement=on_w2), Name="client")
    service_id = await harness.cluster.create(client)
    await harness.cluster.settle(lambda: bool(harness.cluster.running(service_id)))


@pytest.mark.parametrize("ending", ["return", "unreachable", "time"])
async def test_task_lingers_for_an_absent_node_on_its_network(ending: str) -> None:
    async with overlay_harness() as harness:
        cluster = harness.cluster
        await run_client_on_w2(harness)
        task = await scale_down_beside_absent_node(harness, 2, 1)
        assert await harness.loop.linger(task.id, 0)

        if ending == "return":
            await cluster.agents["w2"].disconnect()
            await cluster.agents["w2"].connect()
        elif ending == "unreachable":
            await cluster.cluster.change_node("w2", mark_unreachable)
        else:
            cluster.advance(LINGER_S)
        started_s = cluster.clock.now_s()
        await cluster.settle(asyncio.ensure_future(harness.loop.linger(task.id, 1000)).done)

        assert cluster.clock.now_s() - started_s < 5
        assert not await harness.loop.linger(task.id, 0)


async def test_stopping_tasks_share_one_visit_of_their_services_tasks(monkeypatch) -> None:
    """Each of them asks every few seconds, so the cost would be the square of their number."""
    async with overlay_harness() as harness:
        await run_client_on_w2(harness)
        task = await scale_down_beside_absent_node(harness, 2, 1)
        view, now_ns = harness.cluster.store.view(), harness.cluster.store.now_ns()
        assert may_linger(view, task, now_ns)

        with monkeypatch.context() as patch:
            patch.delattr(Rows, "by")
            assert may_linger(view, task, now_ns)


async def test_last_task_of_a_service_does_not_linger() -> None:
    async with overlay_harness() as harness:
        await run_client_on_w2(harness)
        task = await scale_down_beside_absent_node(harness, 1, 0)

        assert not await harness.loop.linger(task.id, 0)


async def test_stop_does_not_wait_for_an_absent_node_on_other_networks() -> None:
    async with overlay_harness() as harness:
        cluster, session_id = harness.cluster, harness.cluster.agents["w1"].session_id
        task = await scale_down_beside_absent_node(harness, 2, 1)
        waiting = asyncio.ensure_future(harness.loop.wait_settled("w1", session_id, 1000, task.id))

        def confirm() -> bool:
            harness.loop.confirm("w1", session_id, harness.views["w1"].sequence)
            return waiting.done()

        await cluster.settle(confirm)

        assert (waiting.result(), await harness.loop.linger(task.id, 0)) == (True, False)


def service_name(harness: OverlayHarness, service_id: str) -> str:
    """Return the service's name."""
    return harness.cluster.service(service_id).spec.Name


async def test_network_is_withdrawn_from_a_node_with_its_last_task() -> None:
    async with overlay_harness() as harness:
        service_id = await harness.cluster.create(on_net(1))
        await harness.cluster.settle(
            lambda: any(view.targets("net", service_id) for view in harness.views.values())
        )

        (attached_view,) = [view for view in harness.views.values() if "net" in view.networks]
        await harness.cluster.change(
            service_id, replace(on_net(0), Name=service_name(harness, service_id))
        )
        await harness.cluster.settle(lambda: "net" not in attached_view.networks)


async def test_all_nodes_join_the_ingress_network_and_receive_published_ports() -> None:
    """Nodes and tasks have distinct addresses."""
    async with overlay_harness() as harness:
        network = new_ingress_network()
        await harness.cluster.store.update(lambda tx: add_network(tx, network))
        endpoint = EndpointSpec(Ports=[PortConfig(Protocol="tcp", TargetPort=80)])
        service_id = await harness.cluster.create(
            replace(spec(replicas(1)), EndpointSpec=endpoint, Name="web")
        )
        await harness.cluster.settle(
            lambda: all(view.targets(network.id, service_id) for view in harness.views.values())
        )

        (task,) = harness.cluster.running(service_id)
        members, services = harness.views[task.node_id].networks[network.id]
        assert {"w1", "w2"} < set(members)
        assert services[service_id].ports[0].PublishedPort == 30000
        assert len({member.addresses for member in members.values()}) == len(members)


def test_unhealthy_task_is_not_a_target() -> None:
    """Its node stops it only after it has left the load balancers."""
    healthy = Task(
        id="t",
        node_id="n",
        desired_state=S.RUNNING,
        status=TaskStatus(State=S.RUNNING, Err="an error from before it ran"),
    )

    assert is_target(healthy)
    assert not is_target(replace(healthy, status=replace(healthy.status, Err=UNHEALTHY)))


async def test_removed_node_leaves_the_ingress_network() -> None:
    """So no table keeps an entry for it, and no tunnel accepts its packets."""
    async with overlay_harness() as harness:
        network = new_ingress_network()
        await harness.cluster.store.update(lambda tx: add_network(tx, network))
        endpoint = EndpointSpec(Ports=[PortConfig(Protocol="tcp", TargetPort=80)])
        await harness.cluster.create(replace(spec(GLOBAL), EndpointSpec=endpoint))
        view = harness.views["w1"]
        await harness.cluster.settle(
            lambda: {"w1", "w2"} <= set(view.networks.get(network.id, ({}, {}))[0])
        )

        await harness.cluster.store.update(lambda tx: tx.nodes.remove("w2"))

        await harness.cluster.settle(lambda: "w2" not in view.networks[network.id][0])


def true_on_second_call() -> Callable[[], bool]:
    """Return a condition that holds from its second call."""
    results = iter((False, True))
    return lambda: next(results)


async def test_wait_settled_waits_for_every_node_until_its_timeout() -> None:
    """A task is stopped once all nodes have confirmed, or after the timeout."""
    async with overlay_harness() as harness:
        service_id = await harness.cluster.create(on_net(2))
        await harness.cluster.settle(
            lambda: all(
                len(view.targets("net", service_id)) == 2 for view in harness.views.values()
            )
        )
        sessions = {node_id: agent.session_id for node_id, agent in harness.cluster.agents.items()}

        waiting = asyncio.ensure_future(harness.loop.wait_settled("w1", sessions["w1"], 1000.0))
        harness.loop.confirm("w1", sessions["w1"], harness.views["w1"].sequence)
        await harness.cluster.settle(true_on_second_call())
        assert not waiting.done()
        harness.loop.confirm("w2", sessions["w2"], harness.views["w2"].sequence)
        await harness.cluster.settle(waiting.done)
        assert waiting.result()

        await harness.cluster.change(
            service_id, replace(on_net(3), Name=service_name(harness, service_id))
        )
        await harness.cluster.settle(
            lambda: len(harness.views["w1"].targets("net", service_id)) == 3
        )
        late = asyncio.ensure_future(harness.loop.wait_settled("w1", sessions["w1"], 1.0))
        await harness.cluster.settle(late.done)
        assert not late.result()


async def test_wait_settled_waits_for_nodes_that_have_not_registered_with_a_new_leader() -> None:
    """They may still send traffic to a task that is about to stop."""
    async with overlay_harness() as harness:
        sessions = {node_id: agent.session_id for node_id, agent in harness.cluster.agents.items()}
        await harness.cluster.settle(lambda: all(view.sequence for view in harness.views.values()))
        for node_id, session_id in sessions.items():
            harness.loop.confirm(node_id, session_id, harness.views[node_id].sequence)
        before = harness.cluster.store.view().nodes.require("w2")
        await harness.cluster.cluster.change_node("w2", mark_unknown)

        waiting = asyncio.ensure_future(harness.loop.wait_settled("w1", sessions["w1"], 1000.0))
        for _ in range(20):
            await harness.cluster.settle(true_on_second_call())
        done_while_away = waiting.done()
        await harness.cluster.cluster.change_node(
            "w2", lambda node: replace(node, status=before.status)
        )
        await harness.cluster.settle(waiting.done)

        assert not done_while_away
        assert waiting.result()


async def test_wait_settled_waits_for_a_node_whose_connection_broke() -> None:
    """It sends traffic to the task until it reconnects and confirms, or is marked down."""
    async with overlay_harness() as harness:
        sessions = {node_id: agent.session_id for node_id, agent in harness.cluster.agents.items()}
        await harness.cluster.settle(lambda: all(view.sequence for view in harness.views.values()))
        harness.loop.confirm("w1", sessions["w1"], harness.views["w1"].sequence)
        await harness.disconnect("w2")

        waiting = asyncio.ensure_future(harness.loop.wait_settled("w1", sessions["w1"], 1000.0))
        for _ in range(20):
            await harness.cluster.settle(true_on_second_call())
        done_while_away = waiting.done()
        harness.views["w2"].sequence = 0
        harness.connect("w2")
        await harness.cluster.settle(lambda: harness.views["w2"].sequence > 0)
        done_before_confirmation = waiting.done()
        harness.loop.confirm("w2", sessions["w2"], harness.views["w2"].sequence)
        await harness.cluster.settle(waiting.done)

        assert (done_while_away, done_before_confirmation) == (False, False)
        assert waiting.result()


async def confirm_all(harness: OverlayHarness) -> None:
    """Confirm the first update of each node."""
    await harness.cluster.settle(lambda: all(view.sequence for view in harness.views.values()))
    for node_id, agent in harness.cluster.agents.items():
        harness.loop.confirm(node_id, agent.session_id, harness.views[node_id].sequence)


async def is_done_after_a_while(harness: OverlayHarness, waiting: asyncio.Future[None]) -> bool:
    """Return whether a wait ends within two seconds of the cluster's clock; else cancel it."""
    for _ in range(20):
        await harness.cluster.settle(true_on_second_call())
    is_done = waiting.done()
    await cancel(waiting)
    return is_done


async def test_new_session_does_not_confirm_the_updates_of_the_old_one() -> None:
    async with overlay_harness() as harness:
        cluster = harness.cluster
        await cluster.settle(lambda: all(view.sequence for view in harness.views.values()))
        harness.loop.confirm("w1", cluster.agents["w1"].session_id, harness.views["w1"].sequence)
        waiting = asyncio.ensure_future(harness.loop.wait_confirmed())
        for _ in range(3):
            await cluster.settle(true_on_second_call())

        await cluster.agents["w2"].disconnect()
        await cluster.agents["w2"].connect()

        assert not await is_done_after_a_while(harness, waiting)


class EndlessBurst(BurstCoalescer):
    """Defers every callback."""

    def count_event(self, now_s: float, weight: int = 1) -> None:
        self.is_bursting = True


async def test_change_is_not_confirmed_while_a_burst_defers_its_event() -> None:
    async with overlay_harness(wakeups=EndlessBurst(delay_s=600)) as harness:
        await confirm_all(harness)
        await harness.cluster.store.update(lambda tx: add_network(tx, new_ingress_network()))

        waiting = asyncio.ensure_future(harness.loop.wait_confirmed())

        assert not await is_done_after_a_while(harness, waiting)


async def test_change_is_not_confirmed_while_busy_loops_wait_for_their_turn(monkeypatch) -> None:
    monkeypatch.setattr("manager.loops.controller._LONG_PASS_S", 0)
    monkeypatch.setattr("manager.loops.controller._BUSY_PERIOD_S", 3600)
    async with overlay_harness() as harness:
        cluster, views = harness.cluster, harness.views.values()
        service_id = await cluster.create(on_net(2))
        await cluster.settle(lambda: all(len(v.targets("net", service_id)) == 2 for v in views))
        await confirm_all(harness)
        monkeypatch.setattr("manager.loops.controller.wait_for_turn", asyncio.Event().wait)
        await cluster.store.update(lambda tx: tx.tasks.remove(next(iter(tx.tasks)).id))

        waiting = asyncio.ensure_future(harness.loop.wait_confirmed())

        assert not await is_done_after_a_while(harness, waiting)


async def test_alias_is_hidden_once_its_network_is_outside_the_scope() -> None:
    async with overlay_harness() as harness:
        cluster, view = harness.cluster, harness.views["w1"]
        service_id = await cluster.create(replace(on_net(2), Name="shop_alias"))
        await cluster.store.update(
            lambda tx: tx.services.update(replace(tx.services.require(service_id), owner="shop"))
        )
        await cluster.settle(lambda: len(view.targets("net", service_id)) == 2)
        assert view.networks["net"][1][service_id].names == ("shop_alias", "alias")

        policy = AccessPolicy(Scopes=[AccessScope(Name="shop")])
        settings = AccessSettings(id=ACCESS_SETTINGS_ID, policy=policy)
        await cluster.store.update(lambda tx: tx.access_settings.create(settings))

        await cluster.settle(lambda: view.networks["net"][1][service_id].names == ("shop_alias",))


async def test_scaling_sends_only_the_changed_targets() -> None:
    """A service is sent whole once; after that, only added and removed targets."""
    async with overlay_harness() as harness:
        service_id = await harness.cluster.create(on_net(8))
        view = harness.views["w1"]
        await harness.cluster.settle(lambda: len(view.targets("net", service_id)) == 8)
        view.messages.clear()

        await harness.cluster.change(
            service_id, replace(on_net(9), Name=service_name(harness, service_id))
        )
        await harness.cluster.settle(lambda: len(view.targets("net", service_id)) == 9)
        added = [part for message in view.messages for part in message.targets]
        view.messages.clear()
        await harness.cluster.change(
            service_id, replace(on_net(3), Name=service_name(harness, service_id))
        )
        await harness.cluster.settle(lambda: len(view.targets("net", service_id)) == 3)

        assert [len(change.targets) for change in added] == [1]
        parts = [part for message in view.messages for part in message.targets]
        assert sum(len(change.removed) for change in parts) == 6
        assert not any(change.targets for change in parts)


async def test_older_node_receives_whole_services() -> None:
    """It cannot read changes of single targets, and would miss them."""
    async with overlay_harness(supports_target_deltas=False) as harness:
        service_id = await harness.cluster.create(on_net(2))
        view = harness.views["w1"]
        await harness.cluster.settle(lambda: len(view.targets("net", service_id)) == 2)
        await harness.cluster.change(
            service_id, replace(on_net(3), Name=service_name(harness, service_id))
        )
        await harness.cluster.settle(lambda: len(view.targets("net", service_id)) == 3)

        assert not any(message.targets for message in view.messages)


async def test_container_is_attached_and_released() -> None:
    """A repeated request gets the same address; another container gets another."""
    async with overlay_harness() as harness:
        store, clock = harness.cluster.store, harness.cluster.clock

        network, first = await attach(
            store, clock, "w1", "c1", AttachmentRequest("net_name", ["db"])
        )
        _, again = await attach(store, clock, "w1", "c1", AttachmentRequest("net", ["db"]))
        _, other = await attach(store, clock, "w2", "c2", AttachmentRequest("net", ["web"]))

        assert network.id == "net"
        assert first == again != other
        await harness.cluster.settle(
            lambda: (
                {("db",), ("web",)}
                == {
                    member.names
                    for member in harness.views["w1"].networks.get("net", ({}, {}))[0].values()
                }
            )
        )
        await prune_attachments(store, "w1", [])
        await harness.cluster.settle(lambda: "net" not in harness.views["w1"].networks)
        assert len(harness.views["w2"].networks["net"][0]) == 1


async def test_container_gets_the_requested_address() -> None:
    """It replaces the old address; one in use or outside the subnet is refused."""
    async with overlay_harness() as harness:
        store, clock = harness.cluster.store, harness.cluster.clock
        _, chosen = await attach(store, clock, "w1", "c1", AttachmentRequest("net", []))
        address = chosen[0].partition("/")[0].rpartition(".")[0] + ".77"

        _, first = await attach(store, clock, "w1", "c1", AttachmentRequest("net", [], [address]))
        with pytest.raises(FailedPrecondition, match="Address already in use"):
            await attach(store, clock, "w2", "c2", AttachmentRequest("net", [], [address]))
        with pytest.raises(AddressOutside, match=r"192\.0\.2\.9: it does not belong"):
            await attach(store, clock, "w2", "c2", AttachmentRequest("net", [], ["192.0.2.9"]))

        assert first == [f"{address}/24"]
        assert not store.view().tasks.by(node="w2")


async def test_non_attachable_network_is_refused() -> None:
    """The attempt leaves no task."""
    async with overlay_harness() as harness:
        store, clock = harness.cluster.store, harness.cluster.clock
        closed = Network(id="closed", spec=NetworkSpec(Name="closed"))
        await store.update(lambda tx: add_network(tx, closed))

        with pytest.raises(NotAttachable):
            await attach(store, clock, "w1", "c1", AttachmentRequest("closed", []))
        assert not store.view().tasks.by(node="w1")


async def test_only_nodes_of_encrypted_networks_receive_keys() -> None:
    """A node that leaves its last encrypted network is told to drop the keys."""
    async with overlay_harness() as harness:
        store = harness.cluster.store
        driver = Driver(Name="overlay", Options={"encrypted": ""})
        secret = Network(id="secret", spec=NetworkSpec(Name="secret", DriverConfiguration=driver))
        await store.update(lambda tx: add_network(tx, secret))
        keys = NetworkKeyLoop(store, harness.cluster.clock, lambda: 0, partial(token_bytes, 32))
        running = asyncio.ensure_future(keys.run())
        attached = NetworkAttachmentConfig(Target="secret")
        service_id = await harness.cluster.create(spec(replicas(1), Networks=[attached]))
        await harness.cluster.settle(
            lambda: any(len(view.keys) == 3 for view in harness.views.values())
        )

        (attached_view,) = [view for view in harness.views.values() if "secret" in view.networks]
        assert [view.keys for view in harness.views.values() if view is not attached_view] == [()]
        gone = replace(
            spec(replicas(0), Networks=[attached]), Name=service_name(harness, service_id)
        )
        await harness.cluster.change(service_id, gone)
        await harness.cluster.settle(lambda: attached_view.keys == ())
        running.cancel()

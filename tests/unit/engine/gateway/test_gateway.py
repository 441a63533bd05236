"""The node's gateway follows the managers' updates, on a fake kernel and proxy."""

from __future__ import annotations

import dataclasses

import pytest
from msgspec.structs import replace

from engine.gateway.sandbox import get_overlay_endpoints, has_sandbox
from engine.networks.core.bindings import PortInUse
from engine.networks.restore import shut_down
from engine.networks.sandbox import GATEWAY_SANDBOX
from skep.api.errors import Internal, Unsupported
from skep.api.types.cluster_networks import (
    PortConfig,
)
from skep.api.types.networking.gateway import HostRule, Split
from skep.api.types.networking.overlay import (
    NetworkUpdate,
    OverlayUpdate,
    TargetsChange,
)
from tests.unit.engine.gateway.harness import HTTP, OWN_ID, WEB, Node, member, network

SHOP = replace(WEB, http=replace(HTTP, hosts=(HostRule(name="shop.test"),)))
STEERED = {"routes4 10.0.1.9 . 80 : 10.0.1.2 . 20000"}


@pytest.fixture
async def node():
    new_node = Node()
    await new_node.boot()
    yield new_node
    await new_node.daemon.kill()


async def test_node_without_routes_creates_no_gateway(node):
    await node.update(network(1, replace(WEB, http=None), has_gateway=False), is_complete=True)

    assert node.env.state.gateway is None
    assert await node.plane.gateway_report() is None


async def test_virtual_address_leads_to_the_route_in_running_and_new_containers(node):
    await node.update(network(1, WEB), is_complete=True)
    await node.start_client()
    assert await node.in_client() == STEERED

    await node.change(services=(replace(WEB, id="api", addresses=("10.0.1.10",)),))

    assert await node.in_client() == {*STEERED, "routes4 10.0.1.10 . 80 : 10.0.1.2 . 20001"}
    assert node.plane.attachments() == set()
    assert await node.env.state.gateway.diagnose() == []


async def test_container_is_not_redirected_to_routes_of_other_networks(node):
    other = replace(WEB, id="api", addresses=("10.0.2.9",))
    await node.update(network(1, WEB), network(2, other), is_complete=True)

    await node.start_client()

    assert await node.in_client() == STEERED


async def test_only_published_ports_of_the_http_port_lead_to_the_gateway(node):
    ports = (
        PortConfig(Protocol="tcp", PublishedPort=8080, TargetPort=80),
        PortConfig(Protocol="udp", PublishedPort=8081, TargetPort=80),
        PortConfig(Protocol="tcp", PublishedPort=8082, TargetPort=81),
    )

    await node.update(network(0, replace(WEB, ports=ports)), is_complete=True)

    assert await node.on_host() == {"routes4 8080 : gateway . 20000"}


async def test_change_of_targets_costs_one_route_and_no_table(node):
    services = [replace(WEB, id=f"s{n}", addresses=(f"10.0.1.{n}",)) for n in range(10, 60)]
    await node.update(network(1, *services), is_complete=True)
    await node.start_client()
    node.proxy.changes.clear()
    node.tables.texts.clear()

    await node.change(targets=(TargetsChange(service_id="s10", targets={"t2": 0}),))

    (change,) = node.proxy.changes
    assert {key: route.tasks for key, route in change.items()} == {
        "s10/net1": {"t1": "10.0.1.3", "t2": "10.0.1.4"}
    }
    assert "gateway" not in str(node.tables.texts)


async def test_proxy_gets_a_new_share_before_the_networks(node):
    await node.update(network(1, WEB), is_complete=True)
    split = Split(period="p", share=5, canaries=("t2",))
    service = replace(WEB, targets={"t1": 19, "t2": 1}, http=replace(HTTP, split=split))
    update = OverlayUpdate(networks=(NetworkUpdate(network_id="net1", services=(service,)),))
    node.proxy.changes.clear()

    await node.plane.prepare_routes(update, "n1")
    assert node.proxy.routes["web/net1"].http.split == split
    await node.overlays.apply_update(update)

    assert len(node.proxy.changes) == 1


async def test_connections_are_held_until_the_gateway_is_on_the_network(node):
    await node.update(network(1, WEB, has_gateway=False), is_complete=True)
    await node.start_client()
    assert await node.in_client("skep-gateway-hold") == {"held4 10.0.1.9 . 80"}

    await node.change(members=(member(OWN_ID, "10.0.1.2", "n1"),))

    assert (await node.in_client("skep-gateway-hold"), await node.in_client()) == (set(), STEERED)


async def test_later_containers_do_not_wait_for_a_gateway_that_gets_no_address(node):
    await node.update(network(1, WEB, has_gateway=False), is_complete=True)
    node.clock.advance(11)

    await node.start_client()

    assert await node.in_client("skep-gateway-hold") == set()


async def test_missing_proxy_is_reported_and_nothing_is_steered_until_it_starts(node):
    node.proxy.error = Unsupported("install the package haproxy")
    await node.update(network(1, SHOP), is_complete=True)
    await node.start_client()
    assert "install the package haproxy" in await node.problem()
    assert (await node.in_client(), await node.on_host()) == (set(), set())
    assert await node.in_client("skep-gateway-hold") == set()

    node.proxy.error = None
    await node.repair_later()

    assert (await node.problem(), await node.in_client()) == ("", STEERED)


async def test_proxy_that_rejects_a_change_is_stopped(node):
    await node.update(network(1, SHOP), is_complete=True)
    await node.start_client()
    node.proxy.error = Internal("no space left")

    await node.change(targets=(TargetsChange(service_id="web", removed=("t1",)),))

    assert not node.proxy.is_running
    assert (await node.in_client(), await node.on_host()) == (set(), set())


async def test_proxy_that_cannot_restart_is_bypassed_without_an_update(node):
    await node.update(network(1, WEB), is_complete=True)
    await node.start_client()
    node.proxy.problem, node.proxy.error = "HAProxy does not answer", Internal("it does not start")

    await node.problem()
    await node.repair_later()

    assert await node.in_client() == set()


async def test_draining_tasks_stay_known_while_the_proxy_does_not_answer(node):
    await node.update(network(1, WEB), is_complete=True)
    node.proxy.draining_tasks = frozenset({"t2"})
    await node.plane.list_draining_tasks()

    node.proxy.error = Internal("timed out")

    assert await node.plane.list_draining_tasks() == {"t2"}


async def test_refused_route_is_not_steered_and_leaves_the_others(node):
    node.proxy.refused = {"bad"}
    await node.update(network(1, WEB, replace(WEB, id="bad", addresses=("10.0.1.10",))))

    await node.start_client()

    assert await node.in_client() == STEERED


async def test_network_that_cannot_be_joined_leaves_the_others(node):
    await node.update(network(1, WEB), network(2, subnet="10.0.1"), is_complete=True)
    await node.start_client()

    assert (await node.problem()).startswith("cannot join the network name2: ")
    assert await node.in_client() == STEERED


async def test_port_80_is_not_taken_from_its_owner_but_served_once_it_is_free(node, monkeypatch):
    def reserve(protocol, address, port):
        if port == 80:
            raise PortInUse(protocol, address, port)

    with monkeypatch.context() as patch:
        patch.setattr(node.env.networks.reservations, "reserve", reserve)
        await node.update(network(1, SHOP), is_complete=True)
    assert "port 80: another program" in await node.problem()
    assert await node.on_host() == {"routes4 443 : gateway . 443"}

    await node.repair_later()

    assert await node.problem() == ""
    assert await node.on_host() == {"routes4 80 : gateway . 80", "routes4 443 : gateway . 443"}
    await node.change(services=(WEB,))
    assert await node.on_host() == set()


async def test_gateway_leaves_a_removed_network_and_stays_on_the_others(node):
    await node.update(network(1, WEB), network(2, replace(WEB, id="api")), is_complete=True)

    await node.update(NetworkUpdate(network_id="net2", is_gone=True))

    assert ([*get_overlay_endpoints(node.env)], [*node.proxy.routes]) == (["net1"], ["web/net1"])
    assert await node.plane.drop("net2")


async def test_gateway_is_removed_with_its_last_address(node):
    await node.update(network(1, SHOP), is_complete=True)
    await node.start_client()

    await node.change(removed_services=("web",), removed_members=(OWN_ID,))

    assert (has_sandbox(node.env), node.proxy.is_running) == (False, False)
    assert [
        table_key for table_key in node.tables.tables if GATEWAY_SANDBOX not in table_key[0]
    ] == []
    assert await node.plane.gateway_report() is None


async def test_restarted_daemon_keeps_routes_until_the_managers_replace_them(node):
    await node.update(network(1, SHOP), network(2, replace(WEB, id="api")), is_complete=True)
    before = await node.on_host()
    await node.daemon.kill()

    await node.boot()
    await node.repair_later()
    assert ([*node.proxy.routes], await node.on_host()) == (["web/net1", "api/net2"], before)

    await node.update(network(1, WEB), is_complete=True)
    assert ([*node.proxy.routes], await node.on_host()) == (["web/net1"], set())


async def test_restarted_daemon_removes_a_gateway_that_is_no_longer_needed(node):
    await node.update(network(1, SHOP), is_complete=True)
    await node.daemon.kill()
    await node.boot()

    await node.update(is_complete=True)

    assert (has_sandbox(node.env), node.proxy.is_running) == (False, False)
    assert await node.on_host() == set()


@pytest.mark.parametrize("live_restore", [True, False])
async def test_gateway_outlives_the_daemon_as_containers_do(node, live_restore):
    await node.update(network(1, SHOP), is_complete=True)
    settings = node.env.networks.settings
    settings.current = dataclasses.replace(settings.current, live_restore=live_restore)

    await shut_down(node.env.networks)

    assert (has_sandbox(node.env), node.proxy.is_running) == (live_restore, live_restore)


async def test_lost_tables_are_reported_and_rebuilt_with_the_next_change(node):
    await node.update(network(1, WEB), is_complete=True)
    await node.start_client()
    node.tables.tables.clear()
    missing = "HTTP gateway: in container c: routes4 10.0.1.9 . 80 : 10.0.1.2 . 20000 is missing"
    assert missing in await node.env.state.gateway.diagnose()

    await node.change(services=(replace(WEB, id="api", addresses=("10.0.1.10",)),))

    assert await node.env.state.gateway.diagnose() == []


async def test_extra_ports_are_steered_until_they_or_their_service_are_removed(node):
    await node.update(network(1, WEB), is_complete=True)
    await node.start_client()

    await node.change(services=(replace(WEB, http=replace(HTTP, extra_ports=(81, 82))),))
    await node.change(services=(replace(WEB, http=replace(HTTP, extra_ports=(82,))),))

    assert await node.in_client() == STEERED | {"routes4 10.0.1.9 . 82 : 10.0.1.2 . 20002"}
    await node.change(removed_services=("web",))
    assert (await node.in_client(), node.proxy.routes) == (set(), {})

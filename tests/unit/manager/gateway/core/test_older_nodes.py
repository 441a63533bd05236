"""A node of release 0.3.0 never sends a host name to the wrong port, and is named."""

import pytest
from msgspec.structs import replace

from manager.gateway.core.status import build_gateway_status
from manager.services.create import create_service
from manager.upgrades.core.features import WriteRequest, find_missing_feature
from protos.overlay import from_wire, to_wire
from skep.api.cluster_errors import InvalidSpec
from skep.api.types.networking.gateway import HostRule, HttpRoute
from skep.api.types.networking.overlay import NetworkUpdate, OverlayService, OverlayUpdate
from skep.api.wire_version import build_version_plugins
from tests.unit.manager.dispatcher.overlay_harness import on_net, overlay_harness

CONSOLE = {"skep.http.port": "80,81", "skep.http.host": "a.test,b.test:81"}


def downgrade(tx):
    node = tx.nodes.require("w1")
    plugins = build_version_plugins(2)
    engine = replace(node.description.Engine, EngineVersion="0.3.0", Plugins=plugins)
    tx.nodes.update(replace(node, description=replace(node.description, Engine=engine)))


async def test_host_on_an_extra_port_is_refused_and_other_settings_warn():
    sticky = {"skep.http.port": "80", "skep.http.sticky": "true"}
    async with overlay_harness() as harness:
        await harness.cluster.store.update(downgrade)

        with pytest.raises(InvalidSpec, match="on host-w1 cannot send a host name to another port"):
            await harness.cluster.create(replace(on_net(1), Labels=CONSOLE))
        response = await create_service(
            harness.cluster.cluster.env, replace(on_net(1), Labels=sticky)
        )

    assert response.Warnings == [
        "the release of Skep on host-w1 ignores the label skep.http.sticky: upgrade these nodes"
    ]


async def test_older_node_that_joins_later_is_a_problem_but_blocks_no_update():
    async with overlay_harness() as harness:
        service_id = await harness.cluster.create(replace(on_net(1), Labels=CONSOLE))
        await harness.cluster.store.update(downgrade)

        await harness.cluster.change(service_id, replace(on_net(2), Labels=CONSOLE))

        status = build_gateway_status(harness.cluster.store.view(), {}, 0)
    assert [(route.Host, route.Port) for route in status.Routes] == [("a.test", 80), ("b.test", 81)]
    assert ["host-w1 serves none of the service's host" in text for text in status.Problems] == [
        True
    ]


def test_route_with_a_host_on_an_extra_port_is_not_in_the_field_that_older_nodes_read():
    route = HttpRoute(port=80, extra_ports=(81,), hosts=(HostRule(name="b.test", port=81),))
    service = OverlayService(id="web", names=("web",), http=route)
    update = OverlayUpdate(networks=(NetworkUpdate(network_id="net", services=(service,)),))

    message = to_wire(update)

    assert message.networks[0].services[0].http == b""
    assert from_wire(message).networks[0].services[0].http == route


@pytest.mark.parametrize(
    "labels", [{"skep.http.port": "80,81"}, {"skep.http.port": "80", "skep.http.host": "a.test:80"}]
)
def test_ports_need_managers_that_can_parse_them(labels):
    request = WriteRequest("/services/create", replace(on_net(1), Labels=labels))

    assert find_missing_feature(request, 3).name == "several HTTP ports"
    assert find_missing_feature(request, 4) is None

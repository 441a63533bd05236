"""Ports that are limited to some addresses, from the service's spec to the nodes' messages."""

from __future__ import annotations

from msgspec.structs import replace

from manager.allocator.core.ports import map_port_subnets
from manager.state.objects.service import Service
from protos.overlay import from_wire, to_wire
from skep.api.labels.table.networks import PUBLISH_ADDRESS
from skep.api.types.cluster_networks import Endpoint, EndpointSpec, PortConfig
from skep.api.types.networking.overlay import NetworkUpdate, OverlayService, OverlayUpdate
from skep.api.types.services import ServiceSpec

FIXED = PortConfig(Protocol="tcp", PublishedPort=8080, TargetPort=80)
DYNAMIC = PortConfig(Protocol="tcp", TargetPort=90)
ALLOCATED = replace(DYNAMIC, PublishedPort=30000)
SPEC = ServiceSpec(
    Labels={PUBLISH_ADDRESS.name: "127.0.0.1:90"}, EndpointSpec=EndpointSpec(Ports=[FIXED, DYNAMIC])
)
SERVICE = Service(id="s", spec=SPEC, endpoint=Endpoint(Ports=[FIXED, ALLOCATED]))


def test_port_chosen_by_the_allocator_is_named_by_its_target() -> None:
    assert map_port_subnets(SERVICE) == {("tcp", 30000): ("127.0.0.1/32",)}


def test_port_removed_with_its_label_is_closed_until_it_is_released() -> None:
    spec = ServiceSpec(EndpointSpec=EndpointSpec(Ports=[FIXED]))

    assert map_port_subnets(replace(SERVICE, spec=spec, previous_spec=SPEC)) == {("tcp", 30000): ()}


def test_limited_port_is_absent_from_the_field_that_older_nodes_read() -> None:
    service = OverlayService(
        id="s", names=("web",), ports=(FIXED, ALLOCATED), port_subnets=map_port_subnets(SERVICE)
    )
    update = OverlayUpdate(networks=(NetworkUpdate(network_id="n", services=(service,)),))

    message = to_wire(update)

    assert [port.published for port in message.networks[0].services[0].ports] == [8080]
    assert from_wire(message).networks[0].services == (service,)

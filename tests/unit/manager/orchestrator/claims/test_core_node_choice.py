"""The nodes that have room for the services that share a volume."""

from manager.orchestrator.claims.core.consumers import build_consumer
from manager.orchestrator.claims.core.node_choice import iter_nodes_with_capacity
from skep.api.types.resources import ResourceObject, ResourceRequirements
from tests.unit.manager.orchestrator.claims.world import app, volume


def test_group_has_no_room_if_only_one_of_its_services_reserves_too_much(shop):
    nodes = [*shop.view.nodes]
    too_much = ResourceRequirements(Reservations=ResourceObject(MemoryBytes=1 << 50))
    specs = app("web", volume("files")), app("worker", volume("files"), Resources=too_much)
    web, worker = (build_consumer(spec, "shop", has_auto_claims=True) for spec in specs)

    assert [*iter_nodes_with_capacity(shop.view, [web], nodes)] == nodes
    assert [*iter_nodes_with_capacity(shop.view, [web, worker], nodes)] == []

"""The stack `shop` with volumes, on the simulated cluster, whose invariants are always checked."""

from __future__ import annotations

from msgspec.structs import replace

from manager.inventory.reports import store_report
from manager.orchestrator.claims.operations import list_claims, release_claim
from skep.api.types.containers import Mount, VolumeOptions
from skep.api.types.data.node_volumes import InventoryReport, ReportedVolume
from skep.api.types.nodes import Platform
from skep.api.types.tasks import Placement, TaskState
from tests.stateful.claims import check_volumes_stay_on_one_node
from tests.stateful.invariants import live_tasks
from tests.stateful.specs import with_container
from tests.unit.manager.orchestrator.core.world import replicas
from tests.unit.manager.stacks.harness import Shop, service

_STEP_S = 0.1


def volume(name, target="/data", use=None, **fields):
    options = VolumeOptions(Labels={"skep.volume": use} if use else {})
    return Mount(Type="volume", Source=name, Target=target, **{"VolumeOptions": options, **fields})


def app(name, *mounts, image="v1", count=1, mode=None, on=None, **options):
    """Return a service of the stack. on: a constraint on the host name, such as `==host-w1`."""
    if on:
        options["Placement"] = Placement(Constraints=[f"node.hostname{on}"])
    spec = service(name, image, mode or replicas(count), **options)
    return with_container(spec, Mounts=[*mounts])


class DataShop(Shop):
    """volume_nodes: where each volume is; None turns the invariants off."""

    volume_nodes = None

    def __init__(self) -> None:
        super().__init__()
        self.volume_nodes = {}

    def wait(self, seconds):
        for _ in range(max(round(seconds / _STEP_S), 1)):
            super().wait(_STEP_S)
            if self.volume_nodes is not None:
                check_volumes_stay_on_one_node(self, self.volume_nodes)

    def release(self, *names):
        release_claims(self, *names)
        for name in names:
            (self.volume_nodes or {}).pop(name, None)


def release_claims(shop, *names):
    for name in names:
        shop.call(release_claim(shop.env, name))


def get_homes(shop):
    return {claim.Name: claim.NodeID for claim in list_claims(shop.env)}


def list_running_nodes(shop, name):
    tasks = live_tasks(shop.view, shop.get(name))
    return sorted(task.node_id for task in tasks if task.status.State is TaskState.RUNNING)


def get_pending_reason(shop, name):
    tasks = live_tasks(shop.view, shop.get(name))
    (reason,) = {task.status.Err for task in tasks if task.status.State < TaskState.RUNNING}
    return reason


def change_node_spec(shop, node_id, **fields):
    def change(node):
        return replace(node, spec=replace(node.spec, **fields))

    shop.call(shop.leader.change_node(node_id, change))


def report_volumes(shop, node_id, *created, **fields):
    """Create volumes on a node, and report all that it has."""
    disk = shop.agents[node_id].disk
    disk.volumes.update(created)
    volumes = [ReportedVolume(Name=name, **fields) for name in sorted(disk.volumes)]
    shop.call(store_report(shop.leader.store, node_id, InventoryReport(Volumes=volumes)))


def set_availability(shop, node_id, availability):
    change_node_spec(shop, node_id, Availability=availability)
    shop.wait(30)


def set_architecture(world, node_id, name):
    def change(node):
        platform = Platform(Architecture=name, OS="linux")
        return replace(node, description=replace(node.description, Platform=platform))

    world.call(world.leader.change_node(node_id, change))

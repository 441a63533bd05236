"""Services with volumes on the simulated cluster, whose nodes report no volumes by themselves."""

from __future__ import annotations

from msgspec.structs import replace

from manager.inventory.reports import store_report
from manager.services.create import create_service
from manager.services.update import update_service
from skep.api.types.containers import Mount
from skep.api.types.data.node_volumes import InventoryReport, ReportedVolume
from skep.api.types.tasks import Placement, TaskState
from tests.stateful.invariants import live_tasks
from tests.stateful.specs import with_container
from tests.unit.manager.orchestrator.core.world import replicas, spec


def with_volume(name="db", count=1, source="data", **mount):
    """Return the spec of a replicated service that mounts a volume."""
    mounts = [Mount(Type="volume", Source=source, Target="/data", **mount)]
    return with_container(replace(spec(replicas(count)), Name=name), Mounts=mounts)


def with_placement(service, **fields):
    template = replace(service.TaskTemplate, Placement=Placement(**fields))
    return replace(service, TaskTemplate=template)


def create(cluster, service):
    cluster.call(create_service(cluster.env, service))
    cluster.wait(3)


def update(cluster, service):
    stored = cluster.view.services.find(name=service.Name)
    cluster.call(update_service(cluster.env, stored.id, stored.meta.version_index, service))
    cluster.wait(40)


def report(cluster, node_id, *names, **fields):
    volumes = [ReportedVolume(Name=name, **fields) for name in names]
    cluster.call(store_report(cluster.leader.store, node_id, InventoryReport(Volumes=volumes)))


def get_nodes(cluster, name="db"):
    """Return the node of each slot that runs."""
    tasks = live_tasks(cluster.view, cluster.view.services.find(name=name))
    return {task.slot: task.node_id for task in tasks if task.status.State is TaskState.RUNNING}


def change_node(cluster, node_id, **fields):
    def change(node):
        return replace(node, spec=replace(node.spec, **fields))

    cluster.call(cluster.leader.change_node(node_id, change))

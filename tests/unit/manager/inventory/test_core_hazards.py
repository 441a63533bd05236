"""The warnings of plans and of the status about volumes without a home."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from manager.monitoring.overview.core.overview import build_overview
from manager.orchestrator.claims.adopt import adopt
from manager.services.volumes import describe_volumes
from manager.stacks.deploy import deploy_stack, plan_stack
from manager.stacks.manual_rollback import roll_back_stack
from skep.api.access.principal import SYSTEM
from skep.api.types.cluster_networks import EndpointSpec, PortConfig
from skep.api.types.containers import VolumeDriverConfig, VolumeOptions
from skep.api.types.deploys.stacks import (
    NAMESPACE_LABEL,
    StackDeployRequest,
    StackRollbackRequest,
    StackSpec,
)
from skep.api.types.services import UpdateConfig
from tests.fakes.observations import observe
from tests.stateful.specs import with_container
from tests.unit.manager.inventory.world import (
    change_node,
    create,
    get_nodes,
    report,
    with_placement,
    with_volume,
)
from tests.unit.manager.orchestrator.core.world import GLOBAL

DB = with_volume("shop_db")
NFS = VolumeOptions(DriverConfig=VolumeDriverConfig(Options={"type": "nfs"}))


def create_as_docker(cluster, *services):
    for service in services:
        create(cluster, replace(service, Labels={**service.Labels, NAMESPACE_LABEL: "shop"}))


def to_request(*services):
    return StackDeployRequest(Spec=StackSpec(Name="shop", Services=[*services]))


def plan(cluster, *services):
    hazards = cluster.call(plan_stack(cluster.env, to_request(*services))).Hazards
    return [hazard for hazard in hazards if hazard.Kind == "data"]


def deploy(cluster, *services):
    response = cluster.call(deploy_stack(cluster.env, to_request(*services), SYSTEM))
    cluster.wait(60)
    return response


def get_overview(cluster):
    observed = observe(cluster.view)
    return build_overview(cluster.view, observed, cluster.leader.store.now_ns())


def list_left_data(cluster):
    return [f.Message for f in get_overview(cluster).Problems if f.Reason == "data-left-behind"]


def test_volume_without_a_home_is_a_hazard_and_no_problem(cluster) -> None:
    create_as_docker(cluster, DB)

    (hazard,) = plan(cluster, DB)

    assert hazard.Message.startswith("nothing ties it to the node of its volume data")
    assert "`skep volume adopt shop_db`, or deploy its stack with `--defaults" in hazard.Remedy
    assert (get_overview(cluster).Hazards, list_left_data(cluster)) == ([hazard], [])


@pytest.mark.parametrize(
    "service",
    [
        replace(DB, Mode=GLOBAL),
        replace(DB, Labels={"skep.stateful": "true"}),
        with_placement(DB, Constraints=["node.id==w2"]),
        with_volume("shop_db", ReadOnly=True),
        with_volume("shop_db", VolumeOptions=NFS),
        with_volume("shop_db", VolumeOptions=VolumeOptions(Labels={"skep.volume": "cache"})),
        with_volume("shop_db", source="scratch-{{.Task.ID}}"),
    ],
)
def test_volume_that_cannot_be_left_behind_is_no_hazard(cluster, service) -> None:
    create_as_docker(cluster, service)

    assert (plan(cluster, service), get_overview(cluster).Hazards) == ([], [])


def test_adoption_ends_the_hazard_and_shows_the_home(cluster) -> None:
    create_as_docker(cluster, DB)
    before = describe_volumes(cluster.view, cluster.services[0])

    cluster.call(adopt(cluster.env, "shop_db"))

    after = describe_volumes(cluster.view, cluster.services[0])
    volumes = [(v.Name, v.Placement, v.Home, v.Nodes) for v in (*before.Volumes, *after.Volumes)]
    assert volumes == [("data", "none", "", ["host-w1"]), ("data", "home", "host-w1", ["host-w1"])]
    assert (len(before.Hazards), after.Hazards, plan(cluster, DB)) == (1, [], [])


def test_new_stack_has_no_hazard_because_its_volumes_get_homes(cluster) -> None:
    services = [DB, with_volume("shop_worker")]

    hazards = plan(cluster, *services)
    deploy(cluster, *services)

    assert (hazards, get_overview(cluster).Hazards) == ([], [])


def test_volume_that_its_node_reports_as_shared_is_no_hazard(cluster) -> None:
    report(cluster, "w1", "data", Storage="shared")
    create_as_docker(cluster, DB)

    assert plan(cluster, DB) == []


HOST_PORT = EndpointSpec(Ports=[PortConfig(TargetPort=1, PublishedPort=1, PublishMode="host")])
OVERLAPPING = replace(DB, EndpointSpec=HOST_PORT, UpdateConfig=UpdateConfig(Order="start-first"))


@pytest.mark.parametrize(
    ("before", "after"),
    [
        (DB, with_placement(DB, Constraints=["node.id==w2"])),
        (OVERLAPPING, with_container(OVERLAPPING, Image="web:2")),
    ],
)
def test_plan_foresees_the_move_that_the_status_then_reports(cluster, before, after) -> None:
    create_as_docker(cluster, before)

    hazards = plan(cluster, after)
    response = deploy(cluster, after)

    assert [hazard.Message for hazard in hazards] == [
        "shop_db.1 will start on host-w2 with an empty volume data: its data stays on host-w1"
    ]
    assert hazards[0] in response.Hazards
    assert get_nodes(cluster, "shop_db") == {1: "w2"}
    assert list_left_data(cluster)[0].startswith(
        "data was left behind: shop_db.1 runs on host-w2, and another copy of its volume data "
        "stays on host-w1"
    )


def test_rollback_that_leaves_the_newer_data_is_a_hazard(cluster) -> None:
    create_as_docker(cluster, DB)
    for node_id in ("w1", "w2"):
        deploy(cluster, with_placement(DB, Constraints=[f"node.id=={node_id}"]))
    report(cluster, "w1", "data")

    response = cluster.call(roll_back_stack(cluster.env, "shop", StackRollbackRequest(), SYSTEM))

    assert response.Hazards[0].Message == (
        "shop_db.1 will start on host-w1 with another copy of the volume data: its data stays on "
        "host-w2"
    )


def test_warning_ends_when_the_old_copy_is_removed(cluster) -> None:
    create_as_docker(cluster, DB)
    report(cluster, "w1", "data")
    change_node(cluster, "w1", Availability="drain")
    cluster.wait(30)
    before = list_left_data(cluster)

    report(cluster, "w1")

    assert (len(before), list_left_data(cluster)) == (1, [])


def test_copies_of_other_replicas_and_services_are_not_left_behind(cluster) -> None:
    create(cluster, with_volume("web", count=2, source="files"))
    for node_id in ("w1", "w2"):
        create(cluster, with_placement(with_volume(node_id), Constraints=[f"node.id=={node_id}"]))
        report(cluster, node_id, "data", "files")
    report(cluster, "w3", "files")

    assert list_left_data(cluster) == []


def test_services_that_share_a_volume_on_different_nodes_are_named(cluster) -> None:
    services = [DB, with_volume("shop_backup", ReadOnly=True)]
    create_as_docker(cluster, *services)

    assert plan(cluster, *services)[0].Message == (
        "shop_backup, shop_db share the volume data, but run on host-w1, host-w2: each node has "
        "its own copy"
    )
    assert describe_volumes(cluster.view, cluster.services[0]).Hazards == [
        plan(cluster, *services)[0]
    ]


def test_services_that_share_a_volume_on_their_only_node_are_no_hazard(cluster) -> None:
    names = ("shop_db", "shop_backup")
    services = [with_placement(with_volume(n), Constraints=["node.id==w3"]) for n in names]
    create_as_docker(cluster, *services)

    assert plan(cluster, *services) == []

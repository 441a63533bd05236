"""Deploys while some managers and nodes run 0.4.0. The store refuses every field of schema 5."""

from contextlib import closing

import pytest

from manager.stacks.core.history import KEPT_REVISIONS
from manager.stacks.status import inspect_stack
from skep.api.types.cluster_networks import PortConfig
from skep.api.types.deploys.stacks import DeployState, ProjectOrigin, StackDefaults, StackProject
from skep.api.types.services import ReplicatedJob, ServiceMode
from skep.api.types.tasks import TaskState
from tests.fakes import small_cluster
from tests.stateful.specs import with_container
from tests.unit.manager.orchestrator.claims.world import app, volume
from tests.unit.manager.stacks.core.samples import IMAGE, build_stack
from tests.unit.manager.stacks.harness import Shop, service, stack
from tests.unit.manager.stacks.releases import NOTE, release

OLD = {"Defaults": StackDefaults.V0_4}


@pytest.fixture
def shop(monkeypatch):
    monkeypatch.setattr(small_cluster, "SCHEMA", 4)
    with closing(Shop()) as cluster:
        for node_id, agent in cluster.agents.items():
            agent.wire_version = 4 if node_id == "w2" else 3
            agent.connect(cluster.leader)
        cluster.wait(1)
        yield cluster
        assert cluster.view.schema == 4


@pytest.mark.parametrize("accepts", [False, True])
def test_phased_deploy_shows_its_hazards_and_notes_and_goes_on(shop, accepts):
    for agent in shop.agents.values():
        agent.planned_exits["job"] = 1, TaskState.COMPLETE
    shop.deploy(stack(app("web", volume("shop_old"))), **OLD)
    job = app("migrate", image="job", mode=ServiceMode(ReplicatedJob=ReplicatedJob()))
    web = app("web", volume("shop_new"), labels={"skep.depends_on": "migrate:complete"})
    names = shop.list_stops(stack(job, web))

    result = shop.start(stack(job, web), Accept=names * accepts, Notes=[NOTE], ShowsNotes=True)

    assert [hazard.Name for hazard in result.Hazards if hazard.Name] == names != []
    assert NOTE in result.Notes
    assert any(revision.has_pending_writes for revision in shop.view.stack_revisions)
    assert (shop.settle(), shop.roll_back()) == (DeployState.DEPLOYED,) * 2


def test_phased_deploy_of_a_newer_client_stores_none_of_its_declarations(shop):
    job = app("migrate", image="job", mode=ServiceMode(ReplicatedJob=ReplicatedJob()))
    web = app("web", labels={"skep.depends_on": "migrate:complete"})
    project = StackProject(Origin=ProjectOrigin(Folders=("/shop",)))

    shop.start(
        stack(job, web), Project=project, CleanWith=[], BuildDifferences={"shop_web": []}, **OLD
    )

    assert any(revision.has_pending_writes for revision in shop.view.stack_revisions)


def test_history_drops_revisions_with_replaced_credentials(shop):
    for number in range(KEPT_REVISIONS + 3):
        web = with_container(service("web", secrets=("shop_key",)), Env=[f"TOKEN=token{number}"])
        assert shop.deploy(stack(web, key=b"KEY=key%d" % number), **OLD) is DeployState.DEPLOYED

    assert len([*shop.view.stack_revisions]) <= KEPT_REVISIONS + 1


def test_first_start_is_not_tracked(shop):
    for agent in shop.agents.values():
        agent.start_times_s[IMAGE] = 20
    shop.start(build_stack(), **OLD)
    shop.wait(5)

    assert {claim.first_start for claim in shop.view.claims} == {None}
    assert shop.roll_back() is DeployState.ROLLED_BACK
    assert shop.deploy(build_stack(), **OLD) is DeployState.DEPLOYED


def test_volume_from_an_image_is_refused(shop):
    (error,) = shop.plan(release(1), **OLD).Errors

    assert "(label skep.from-image) need a newer version of Skep on all managers" in error


@pytest.mark.parametrize(
    ("node", "doubt"),
    [
        ("host-w1", "host-w1 is too old to check its ports"),
        ("host-w2", "its ports are not checked until all managers are upgraded"),
    ],
)
def test_deploy_says_why_ports_are_not_checked(shop, node, doubt):
    for image in ("v1", "v2"):
        web = app("web", image=image, on=f"=={node}", port=PortConfig(TargetPort=80))
        assert shop.deploy(stack(web), **OLD) is DeployState.DEPLOYED

    assert inspect_stack(shop.env, "shop").Services[0].Unproven == doubt

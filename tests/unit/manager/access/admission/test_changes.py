"""Tables without a rule, and the writes of a stack's deploy during and after its request."""

from base64 import b64encode

import pytest

from manager.networks.operations import remove_network
from manager.stacks.deploy import deploy_stack, plan_stack
from manager.stacks.manual_rollback import roll_back_stack
from manager.state.objects.owners import get_owner
from skep.api.access.principal import SYSTEM
from skep.api.types.auth.access import Quota
from skep.api.types.deploys.stacks import (
    NAMESPACE_LABEL,
    DeployState,
    StackDeployRequest,
    StackRollbackRequest,
    StackSpec,
)
from skep.api.types.networks import NetworkCreateRequest
from tests.unit.manager.access.admission.harness import (
    IN_SHOP,
    container,
    labels,
    mount,
    network,
    refused,
    replicas,
    secret,
)
from tests.unit.manager.stacks.harness import BROKEN

BIND = mount("bind", "/etc")


def roll_back(teams, user):
    teams.call(roll_back_stack(teams.env_of(user), "shop", StackRollbackRequest(), SYSTEM))


@pytest.mark.parametrize("table", ["nodes", "clusters", "access_settings", "tasks", "revisions"])
def test_direct_write_without_a_rule_is_refused(teams, table):
    teams.create("alice", "shop_web")
    teams.wait(1)

    def change(tx):
        rows = getattr(tx, table)
        rows.remove(next(iter(rows)).id)

    with refused("carol lacks the role admin"):
        teams.call(teams.env_of("carol").store.update(change))


def test_deploy_stores_the_owner_of_each_object(teams):
    web = teams.build("shop_web", network("backend"), secret("token"))
    teams.start_as(
        "alice",
        web,
        Networks=[NetworkCreateRequest(Name="backend")],
        Secrets=[teams.build_secret("token")],
    )
    assert teams.settle() is DeployState.DEPLOYED
    view = teams.view
    assert [
        o.owner for o in (*view.services, *view.secrets, view.networks.find(name="backend"))
    ] == ["shop"] * 3


def test_plan_and_deploy_are_refused_as_a_whole(teams):
    services = [teams.build("shop_web"), teams.build("shop_agent", BIND)]
    request = StackDeployRequest(Spec=StackSpec(Name="shop", Services=services))
    with refused("host-paths.* of service shop_agent"):
        teams.call(plan_stack(teams.env_of("alice"), request))
    with refused("host-paths.* of service shop_agent"):
        teams.start_as("alice", *services)
    assert teams.services == []


def test_deploy_may_leave_an_entitled_service_unchanged_but_not_return_to_it(teams):
    agent = teams.build("shop_agent", BIND)
    teams.start_as("erin", teams.build("shop_web"), agent)
    teams.settle()
    teams.start_as("alice", teams.build("shop_web", container(Image="v2")), agent)
    assert teams.settle() is DeployState.DEPLOYED
    teams.start_as("erin", teams.build("shop_web"), prune=True)
    teams.settle()
    with refused("host-paths"):
        roll_back(teams, "alice")


def test_failed_deploy_restores_an_entitled_service_whatever_the_quota(teams):
    teams.start_as("erin", teams.build("shop_web", BIND, replicas(3)))
    teams.settle()
    teams.apply(Quota=Quota(Tasks=1))
    teams.start_as("erin", teams.build("shop_web", container(Image=BROKEN)))
    assert teams.settle() is DeployState.ROLLED_BACK
    assert teams.images == {"web": ["v1"] * 3}


def test_deploy_in_progress_can_be_undone_above_the_quota(teams):
    teams.start_as("alice", teams.build("shop_web", replicas(3)))
    teams.settle()
    teams.apply(Quota=Quota(Tasks=1))
    teams.start_as("alice", teams.build("shop_web", container(Image="v2")))
    roll_back(teams, "alice")
    assert teams.settle() is DeployState.ROLLED_BACK
    assert teams.images == {"web": ["v1"] * 3}


def test_deploy_that_replaces_another_keeps_the_quota(teams):
    teams.apply(Quota=Quota(Tasks=2))
    teams.start_as("alice", teams.build("shop_web"))

    def replace_with(count):
        spec = StackSpec(Name="shop", Services=[teams.build("shop_web", replicas(count))])
        request = StackDeployRequest(Spec=spec, Replace=True)
        teams.call(deploy_stack(teams.env_of("alice"), request, SYSTEM))

    with refused("the scope shop would use"):
        replace_with(3)
    replace_with(2)
    assert (teams.settle(), teams.revision.Number) == (DeployState.DEPLOYED, 2)


def test_rollback_does_not_join_a_network_that_has_changed_hands(teams):
    teams.add_network("alice", "backend")
    teams.start_as("alice", teams.build("shop_web", network("backend")))
    teams.settle()
    waiting = teams.build("shop_late", container(Image=BROKEN), labels({"skep.depends_on": "web"}))
    teams.start_as("alice", teams.build("shop_web"), waiting)
    teams.wait(1)
    teams.call(remove_network(teams.env_of("alice"), "backend"))
    teams.add_network("bob", "backend")
    assert teams.settle() is DeployState.ROLLBACK_FAILED
    assert "lacks the right 'use network' on backend" in teams.revision.Reason
    assert teams.find("shop_web").spec.TaskTemplate.Networks == []


@pytest.mark.parametrize("changes_hands", [False, True])
def test_rollback_in_the_watch_period_has_the_rights_of_the_deployer(teams, changes_hands):
    watched = labels({"skep.auto-rollback": "5m"})
    teams.plan_crashes("v2", 30)
    teams.add_network("alice", "backend")
    teams.start_as("alice", teams.build("shop_web", network("backend")), teams.build("shop_old"))
    teams.settle()
    teams.start_as("alice", teams.build("shop_web", watched, container(Image="v2")), prune=True)
    assert teams.settle() is DeployState.DEPLOYED
    if changes_hands:
        teams.call(remove_network(teams.env_of("alice"), "backend"))
        teams.add_network("bob", "backend")

    teams.wait(120)

    owners = {service.spec.Name: service.owner for service in teams.services}
    if changes_hands:
        assert "lacks the right 'use network' on backend" in teams.revision.Watch.Reason
        assert (teams.revision.State, owners) == ("deployed", {"shop_web": "shop"})
    else:
        assert teams.revision.State is DeployState.ROLLED_BACK
        assert owners == {"shop_old": "shop", "shop_web": "shop"}


def test_prune_spares_an_object_of_another_scope(teams):
    teams.create("bob", "blog_web")
    teams.change("root", "blog_web", IN_SHOP)
    with refused("alice lacks the right 'delete service' on blog_web"):
        teams.start_as("alice", teams.build("shop_web"), prune=True)


def test_prune_spares_an_object_that_was_moved_meanwhile(teams):
    for name in ("old", "moved"):
        teams.create("root", name, IN_SHOP)
    teams.start_as("alice", teams.build("shop_web"), prune=True)
    teams.change("root", "moved", labels({NAMESPACE_LABEL: "blog"}))
    assert teams.settle() is DeployState.DEPLOYED
    assert [(s.spec.Name, get_owner(s)) for s in teams.services] == [
        ("moved", "blog"),
        ("shop_web", "shop"),
    ]


def list_stops(teams, user, *services, **parts):
    request = StackDeployRequest(Spec=StackSpec(Name="shop", Services=[*services], **parts))
    plan = teams.call(plan_stack(teams.env_of(user), request))
    assert plan.Errors == []
    return [hazard.Kind for hazard in plan.Hazards if hazard.Name]


@pytest.mark.parametrize(("name", "stops"), [("shared", ["downtime"]), ("private", [])])
def test_plan_finds_hosts_only_in_secrets_that_the_user_may_use(teams, name, stops):
    teams.add_secret("root", name, {"Data": b64encode(b"http://api/").decode()})
    networks = [NetworkCreateRequest(Name="shop_back")]
    web = teams.build("shop_web", network("shop_back"), secret(name))
    teams.start_as(
        "root", web, teams.build("shop_api", network("shop_back", "api")), Networks=networks
    )
    teams.settle()
    api = teams.build("shop_api", network("shop_back"))

    assert list_stops(teams, "root", web, api, Networks=networks) == ["downtime"]
    assert list_stops(teams, "alice", web, api, Networks=networks) == stops


@pytest.mark.parametrize(("name", "stops"), [("shared", []), ("private", ["credential"])])
def test_plan_compares_a_password_only_with_secrets_that_the_user_may_use(teams, name, stops):
    teams.add_secret("root", name)
    rows = mount("volume", "shop_rows", "/var/lib/postgresql/data")
    from_file = container(Env=[f"POSTGRES_PASSWORD_FILE=/run/secrets/{name}"])
    teams.start_as("root", teams.build("shop_db", rows, secret(name), from_file))
    teams.settle()
    plain = teams.build("shop_db", rows, container(Env=["POSTGRES_PASSWORD=value"]))

    assert list_stops(teams, "alice", plain) == stops

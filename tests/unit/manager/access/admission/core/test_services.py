"""Owners of services, the rights for each kind of change, and stored registry credentials."""

import msgspec
import pytest

from manager.access.store import restrict_env
from manager.orchestrator.claims.operations import move_claim, release_claim
from manager.rollouts.core.changes import store_rollout
from manager.rollouts.core.machine import RolloutCommand
from manager.rollouts.operations import control_rollout
from manager.services.create import create_service
from manager.services.remove import remove_service
from manager.services.revisions import retry_rollout, roll_back_to_revision
from manager.state.core.service_spec import with_defaults
from manager.state.objects.access import ACCESS_SETTINGS_ID
from manager.state.objects.rollout import RolloutState
from skep.api.access.grants import NO_POLICY, GrantIndex
from skep.api.access.principal import STACK_SCOPE_PREFIX, SYSTEM
from skep.api.access.redaction import HIDDEN
from skep.api.access.table import find_operation
from skep.api.types.auth.access import AccessRole, Grant, RoleRule
from skep.api.types.cluster.assignments import Confinement
from skep.api.types.deploys.stacks import NAMESPACE_LABEL
from tests.unit.manager.access.admission.harness import (
    CANARY,
    IN_SHOP,
    LOGIN,
    container,
    labels,
    mount,
    refused,
    replicas,
    secret,
    task,
)
from tests.unit.manager.stacks.releases import build_tested_release

BIND = mount("bind", "/etc")
V2 = container(Image="v2")


@pytest.mark.parametrize(
    ("name", "label", "owner"),
    [("web", "", "shop"), ("cart_api", "", "cart"), ("web", "cart", "cart"), ("blog2", "", "shop")],
)
def test_new_service_gets_an_owner(teams, name, label, owner):
    assert (
        teams.create("alice", name, labels({NAMESPACE_LABEL: label} if label else {})).owner
        == owner
    )


def test_service_outside_scopes_is_confined_once_a_restricted_user_writes_it(teams):
    assert teams.create("alice", "shop_web").confinement is Confinement.NONE
    assert teams.create("root", "tool").confinement is Confinement.NONE
    teams.change("carol", "tool", V2)
    teams.change("root", "tool", replicas(2))
    assert teams.find("tool").confinement is Confinement.CLUSTER


def test_service_of_a_limited_socket_is_confined_without_a_policy(teams):
    teams.call(teams.env.store.update(lambda tx: tx.access_settings.remove(ACCESS_SETTINGS_ID)))
    scope = f"{STACK_SCOPE_PREFIX}shop"
    rights = GrantIndex(NO_POLICY).get_service_rights("service:ci", "deployer", scope)
    env = restrict_env(teams.env, rights, find_operation("POST", "/services/create")[0])

    teams.call(create_service(env, teams.build("shop_web"), ""))

    service = teams.find("shop_web")
    assert (service.owner, service.confinement) == ("shop", Confinement.STACK)


@pytest.mark.parametrize("name", ["blog_web", "Blog-web", "shop_admin_web", "infra_db"])
def test_name_of_another_stack_is_refused(teams, name):
    teams.create("root", "infra_proxy", labels({NAMESPACE_LABEL: "infra"}))
    with refused(f"the service name {name} is reserved"):
        teams.create("alice", name, IN_SHOP)


def test_other_scope_cannot_create_change_or_remove(teams):
    teams.create("alice", "shop_web")
    with refused("bob lacks the right 'create service' in the stack shop"):
        teams.create("bob", "api", IN_SHOP)
    with refused("bob lacks the right 'update service' on shop_web"):
        teams.change("bob", "shop_web", V2)
    with refused("bob lacks the right 'control service' on shop_web"):
        teams.change("bob", "shop_web", replicas(0))
    with refused("bob lacks the right 'delete service' on shop_web"):
        teams.call(remove_service(teams.env_of("bob"), "shop_web"))


def test_owner_cannot_change(teams):
    teams.create("root", "shop_web", IN_SHOP)
    for change in (labels({NAMESPACE_LABEL: "cart"}), {}):
        with refused("only an administrator may move the service shop_web"):
            teams.change("alice", "shop_web", change, is_whole=True)
    teams.change("alice", "shop_web", V2)
    assert teams.find("shop_web").owner == "shop"


def test_operator_scales_and_restarts_an_entitled_service(teams):
    teams.create("erin", "shop_web", BIND)
    teams.change("olga", "shop_web", replicas(3))
    teams.change("olga", "shop_web", task(ForceUpdate=1))
    with refused("olga lacks the right 'update service'"):
        teams.change("olga", "shop_web", replicas(2), V2)
    assert teams.find("shop_web").spec.Mode.Replicated.Replicas == 3


def test_operator_restarts_a_service_although_the_client_sorts_mounts_and_ulimits(teams):
    parts = [mount("volume", f"shop_{name}", f"/{name}") for name in "ab"]
    parts += [container(Ulimits=[{"Name": name}]) for name in ("core", "nofile")]
    teams.create("erin", "shop_web", *reversed(parts))
    teams.change("olga", "shop_web", *parts, task(ForceUpdate=1), is_whole=True)
    assert teams.find("shop_web").spec.TaskTemplate.ForceUpdate == 1


def test_operator_scales_a_service_that_the_client_has_read_with_defaults(teams):
    spec = msgspec.to_builtins(with_defaults(teams.create("erin", "shop_web").spec))
    teams.change("olga", "shop_web", spec, replicas(3), is_whole=True)
    assert teams.find("shop_web").spec.Mode.Replicated.Replicas == 3


def test_change_needs_the_entitlements_that_the_service_holds(teams):
    teams.create("erin", "shop_web", BIND)
    for is_whole in (False, True):
        with refused("host-paths"):
            teams.change("alice", "shop_web", V2, is_whole=is_whole)


def test_return_to_an_entitled_spec_is_refused(teams):
    teams.create("erin", "shop_web", BIND)
    teams.change("erin", "shop_web", is_whole=True)
    with refused("host-paths"):
        teams.undo("alice", "shop_web")
    with refused("host-paths"):
        teams.call(roll_back_to_revision(teams.env_of("alice"), "shop_web", 1, SYSTEM))
    teams.undo("erin", "shop_web")


@pytest.mark.parametrize("command", [RolloutCommand.PROMOTE, RolloutCommand.ABORT, "rollback"])
def test_operator_controls_the_rollout_of_an_entitled_service(teams, command):
    teams.create("erin", "shop_web", BIND, labels(CANARY), replicas(2))
    teams.wait(5)
    teams.change("erin", "shop_web", V2)
    teams.wait(30)
    before = teams.view.rollouts.get(teams.find("shop_web").id)
    if command == "rollback":
        teams.undo("olga", "shop_web")
    else:
        teams.call(control_rollout(teams.env_of("olga"), "shop_web", command))
    assert teams.view.rollouts.get(before.id) != before


def grant_only_rollout_control(teams):
    role = AccessRole(
        Name="gate",
        Rules=[
            RoleRule(Verbs=["control", "list"], Kinds=["rollout"]),
            RoleRule(Verbs=["list", "inspect"], Kinds=["service"]),
        ],
    )
    grant = Grant(User="gate", Role="gate", Scope="shop")
    teams.policy = msgspec.structs.replace(teams.policy, Roles=[role], Grants=[grant])


def test_right_to_abort_a_rollout_also_stops_its_smoke_test(teams):
    grant_only_rollout_control(teams)
    teams.plan_crashes("smoke", 1000)
    teams.deploy(build_tested_release("v1", "smoke"))
    teams.start(build_tested_release("v2", "smoke"))
    teams.wait(20)
    assert teams.images["smoke"] == ["smoke"]

    teams.call(control_rollout(teams.env_of("gate"), "shop_web", RolloutCommand.ABORT))

    teams.wait(5)
    assert teams.images["smoke"] == []


def test_right_to_control_a_rollout_stops_no_other_job(teams):
    grant_only_rollout_control(teams)
    teams.deploy(build_tested_release("v1", "smoke"))
    teams.deploy(build_tested_release("v2", "smoke"))
    report = teams.create("root", "shop_report", IN_SHOP, {"Mode": {"ReplicatedJob": {}}})

    def abort_and_stop_report(tx):
        rollout, job = tx.rollouts.require(teams.get("web").id), tx.services.require(report.id)
        store_rollout(tx, msgspec.structs.replace(rollout, state=RolloutState.ABORTED))
        skipped = msgspec.structs.replace(job.job, is_waiting=True)
        tx.services.update(msgspec.structs.replace(job, job=skipped))

    with refused("'control service' on shop_report"):
        teams.call(teams.env_of("gate").store.update(abort_and_stop_report))


def test_entitled_stable_side_and_retry_need_the_entitlement(teams):
    teams.create("erin", "shop_web", BIND, labels(CANARY), replicas(2))
    teams.wait(5)
    teams.change("erin", "shop_web", labels(CANARY), replicas(2), is_whole=True)
    with refused("host-paths"):
        teams.change("alice", "shop_web", V2)
    teams.control("web", RolloutCommand.ABORT)
    for user, reason in (("alice", "host-paths"), ("olga", "'update service'")):
        with refused(reason):
            teams.call(retry_rollout(teams.env_of(user), "shop_web", SYSTEM))


def test_stored_credentials_do_not_follow_to_another_registry(teams):
    teams.create("root", "shop_web", IN_SHOP, container(Image="reg.test/web:1"), auth=LOGIN)
    teams.change("alice", "shop_web", container(Image="reg.test/web:2"))
    with refused("credentials of service shop_web are not for the registry other.test"):
        teams.change("alice", "shop_web", container(Image="other.test/web"))
    teams.change("alice", "shop_web", container(Image="other.test/web"), auth="e30=")
    teams.change("alice", "shop_web", container(Image="third.test/web"))
    assert teams.find("shop_web").registry_auth == "e30="


def test_claims_stay_with_their_scope(teams):
    stateful = (labels({"skep.stateful": "true"}), mount("volume", "data"))
    teams.create("bob", "db", *stateful)
    teams.wait(5)
    teams.call(remove_service(teams.env_of("bob"), "db"))
    teams.wait(15)
    with refused("alice lacks the right 'use claim' on db.1"):
        teams.create("alice", "db", *stateful)
    with refused("alice lacks the right 'delete claim' on db.1"):
        teams.call(release_claim(teams.env_of("alice"), "db.1"))
    teams.call(release_claim(teams.env_of("bob"), "db.1"))
    assert teams.create("alice", "db", *stateful).owner == "shop"


def test_claim_moves_only_to_a_node_of_its_scope(teams):
    teams.create("alice", "db", labels({"skep.stateful": "true"}), mount("volume", "data"))
    teams.wait(5)
    teams.change("alice", "db", replicas(0))
    teams.wait(15)
    teams.apply(Nodes=["node.id == w1"])
    with refused("the keys 'nodes' and 'managers' of the scope shop exclude the node"):
        teams.call(move_claim(teams.env_of("alice"), "db.1", "w2"))
    teams.call(move_claim(teams.env_of("alice"), "db.1", "w1"))


def test_claim_does_not_reach_a_foreign_service_of_its_name(teams):
    stateful = (labels({"skep.stateful": "true"}), mount("volume", "data"))
    teams.create("bob", "db", *stateful)
    teams.wait(5)
    teams.call(remove_service(teams.env_of("bob"), "db"))
    teams.wait(15)
    teams.create("root", "db", *stateful, replicas(0))
    with refused("bob lacks the right 'delete claim' on db.1"):
        teams.call(release_claim(teams.env_of("bob"), "db.1"))


def test_target_of_an_automatic_rollback_needs_its_entitlements(teams):
    teams.add_secret("alice", "token")
    teams.create("erin", "shop_web", BIND, secret("token"))
    teams.wait(5)
    rolls_back = {"UpdateConfig": {"FailureAction": "rollback"}}
    teams.change("erin", "shop_web", secret("token"), rolls_back, is_whole=True)
    with refused("host-paths"):
        teams.rotate("alice", "token")
    teams.wait(60)
    teams.rotate("alice", "token")


@pytest.mark.parametrize("value", ["right", "wrong"])
def test_operator_cannot_test_a_guess(teams, value):
    teams.create("alice", "shop_web", container(Env=["KEY=right"]))
    with refused("'update service'"):
        teams.change("olga", "shop_web", container(Env=[f"KEY={value}"]), is_whole=True)


def test_no_validation_quotes_a_hidden_value_to_an_operator(teams):
    teams.create("alice", "shop_web", labels({"db.password": "hunter2"}))
    hidden = labels({"db.password": HIDDEN, "skep.stateful": "true"})
    volume = mount("volume", '{{slice (index .Service.Labels "db.password") 99}}')
    with refused("'update service'"):
        teams.change("olga", "shop_web", hidden, volume, is_whole=True)


def test_name_cannot_hide_an_id(teams):
    service = teams.create("bob", "blog_web")
    teams.wait(5)
    for object_id in (service.id, teams.view.tasks.by(service=service.id)[0].id):
        with refused("is the id of another object"):
            teams.create("alice", object_id[:12])

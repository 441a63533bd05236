"""The later phases of a deploy have the rights of its author, and no more."""

from __future__ import annotations

from manager.access.store import restrict_env
from manager.dispatcher.core.assign import NodeAssignments
from manager.stacks.deploy import deploy_stack
from manager.state.objects.access import ACCESS_SETTINGS_ID
from skep.api.access.grants import NO_POLICY, GrantIndex
from skep.api.access.principal import STACK_SCOPE_PREFIX, SYSTEM
from skep.api.access.table import find_operation
from skep.api.types.auth.access import Quota
from skep.api.types.cluster.assignments import AssignedTask, Confinement
from skep.api.types.deploys.stacks import DeployPhase, DeployState, StackDeployRequest, StackSpec
from tests.stateful.cluster import NODES
from tests.unit.manager.access.admission.harness import (
    LOGIN,
    container,
    labels,
    mount,
    refused,
    replicas,
)

JOB = {"Mode": {"ReplicatedJob": {}}}
WAITS = labels({"skep.depends_on": "migrate:complete"})


def build_release(teams, image, *changes):
    release = container(Image=image)
    return [
        teams.build("shop_migrate", JOB, release),
        teams.build("shop_web", WAITS, release, *changes),
    ]


def test_objects_of_later_phases_belong_to_the_stack(teams):
    teams.start_as("alice", *build_release(teams, "v1"), Secrets=[teams.build_secret("token")])

    assert teams.settle() is DeployState.DEPLOYED
    assert [owned.owner for owned in (*teams.services, *teams.view.secrets)] == ["shop"] * 3


def test_last_phase_without_the_rights_refuses_the_request(teams):
    with refused("host-paths"):
        teams.start_as("alice", *build_release(teams, "v1", mount("bind", "/etc")))

    assert (teams.services, [*teams.view.stack_revisions]) == ([], [])


def test_quota_that_shrinks_during_the_job_fails_the_last_phase(teams):
    teams.start_as("alice", *build_release(teams, "v1"))
    teams.settle()
    teams.start_as("alice", *build_release(teams, "v2", replicas(9)))
    teams.wait(1)

    teams.apply(Quota=Quota(Tasks=5))

    assert (teams.settle(), teams.revision.Phase) == (DeployState.ROLLED_BACK, DeployPhase.SERVICES)
    assert teams.images["web"] == ["v1"]


def test_pulls_and_services_of_a_limited_socket_are_confined_without_a_policy(teams):
    teams.call(teams.env.store.update(lambda tx: tx.access_settings.remove(ACCESS_SETTINGS_ID)))
    scope = f"{STACK_SCOPE_PREFIX}shop"
    rights = GrantIndex(NO_POLICY).get_service_rights("service:ci", "deployer", scope)
    env = restrict_env(teams.env, rights, find_operation("POST", "/stacks/shop/deploy")[0])
    spec = StackSpec(Name="shop", Services=build_release(teams, "v1"))
    auth = {service.Name: LOGIN for service in spec.Services}
    teams.agents[NODES[0]].slow_images.add("v1")

    teams.call(deploy_stack(env, StackDeployRequest(Spec=spec, RegistryAuth=auth), SYSTEM))
    teams.wait(1)

    [pull] = NodeAssignments(NODES[0]).compute_complete(teams.view).items
    assert isinstance(pull, AssignedTask)
    assert (pull.Owner, pull.Confinement, pull.RegistryAuth) == ("shop", Confinement.STACK, LOGIN)
    teams.agents[NODES[0]].slow_images.clear()
    assert teams.settle() is DeployState.DEPLOYED
    assert [service.confinement for service in teams.services] == [Confinement.STACK] * 2

"""The limit on a scope's number of stacks."""

import asyncio

import pytest

from manager.access.admission.core.violations import list_violations
from manager.services.remove import remove_service
from manager.stacks.deploy import deploy_stack
from skep.api.access.principal import SYSTEM
from skep.api.errors import PermissionDenied
from skep.api.types.auth.access import Quota
from skep.api.types.deploys.environments import StackEnvironment
from skep.api.types.deploys.stacks import StackDeployRequest, StackSpec
from skep.process.times import DAY_NS
from tests.unit.manager.access.admission.harness import labels, refused, replicas
from tests.unit.manager.stacks.built import set_node


@pytest.fixture(autouse=True)
def _two_previews(teams):
    for name in teams.agents:
        set_node(teams, name, version=4)
    teams.apply(Stacks=["pr-*"], Quota=Quota(Stacks=2, Tasks=9))


def deploy(teams, stack, **options):
    services = [
        teams.build(f"{stack}_migrate", {"Mode": {"ReplicatedJob": {}}}),
        teams.build(f"{stack}_web", labels({"skep.depends_on": "migrate:complete"})),
    ]
    request = StackDeployRequest(Spec=StackSpec(Name=stack, Services=services), **options)
    return deploy_stack(teams.env_of("alice"), request, SYSTEM)


def test_concurrent_first_deploys_count_before_they_have_services(teams):
    for agent in teams.agents.values():
        agent.slow_images.add("v1")

    async def race():
        deploys = (deploy(teams, f"pr-{number}") for number in range(5))
        return await asyncio.gather(*deploys, return_exceptions=True)

    results = teams.call(race())

    assert sum(isinstance(result, PermissionDenied) for result in results) == 3
    assert (len(teams.view.stack_revisions), len(teams.view.services)) == (2, 0)
    with refused("would have 3 stacks, but its quota allows 2"):
        teams.create("alice", "pr-9_web")


def test_stack_without_revisions_counts_until_it_is_removed(teams):
    for name in ("pr-1_web", "pr-2_web", "pr-2_db"):
        teams.create("alice", name)
    with refused("with the stack pr-3"):
        teams.call(deploy(teams, "pr-3"))

    teams.call(remove_service(teams.env, "pr-1_web"))

    assert teams.call(deploy(teams, "pr-3")).Revision == 1


def test_lowered_limit_is_reported_and_lets_existing_stacks_deploy(teams):
    teams.call(deploy(teams, "pr-1"))
    teams.apply(Stacks=["pr-*"], Quota=Quota(Stacks=0))
    teams.wait(60)

    teams.change("alice", "pr-1_web", replicas(2))

    assert list_violations(teams.view, teams.policy) == [
        "the scope shop uses 1 stack, but its quota allows 0"
    ]


def test_tasks_of_all_matching_stacks_share_the_quota(teams):
    teams.create("alice", "pr-1_web", replicas(5))

    with refused("would use 10 tasks"):
        teams.create("alice", "pr-2_web", replicas(5))


def test_preview_counts_after_its_first_deploy_has_failed(teams):
    preview = StackEnvironment(Name="pr", TTL=DAY_NS)
    teams.crashing_images.add("v1")
    for stack in ("pr-1", "pr-2"):
        teams.call(deploy(teams, stack, Environment=preview))
    teams.wait(120)
    assert [r.state.is_final for r in teams.view.stack_revisions] == [True, True]
    assert len(teams.view.services) == 0

    with refused("with the stack pr-3"):
        teams.call(deploy(teams, "pr-3", Environment=preview))
    assert teams.call(deploy(teams, "pr-1", Environment=preview)).Revision == 2

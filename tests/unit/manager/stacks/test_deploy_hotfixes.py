"""A deploy can replace the one in progress, and skip its canaries."""

from __future__ import annotations

import pytest

from manager.secrets.kinds import SECRET
from manager.secrets.operations import create_object
from manager.secrets.rotate import rotate_secret_or_config
from manager.stacks.core.refusals import DeployInProgress, JobInProgress
from manager.stacks.status import list_history
from skep.api.access.principal import SYSTEM
from skep.api.types.deploys.stacks import DeployState, StackSpec
from skep.api.types.secrets import SecretSpec
from skep.api.types.tasks import TaskState
from tests.stateful.invariants import image_of, live_tasks
from tests.stateful.specs import content_values
from tests.unit.manager.orchestrator.core.world import GLOBAL, job, replicas
from tests.unit.manager.stacks.harness import BROKEN, CANARY, Shop, service, stack

S = DeployState
KEY = ("shop_key",)
V1, V2, V3 = (["v1"] * 2, ["v2"] * 2, ["v3"] * 2)


def release(web: str, api: str, *others, key: bytes = b"1", secrets: tuple = KEY) -> StackSpec:
    return stack(
        service("web", web, labels=CANARY), service("api", api, secrets=secrets), *others, key=key
    )


def migrated(image: str, *, db: str = "db1") -> StackSpec:
    return stack(
        service("db", db, replicas(1)),
        service("migrate", image, job(1), labels={"skep.depends_on": "db"}),
        service("web", image, labels={"skep.depends_on": "migrate:complete"}),
    )


def list_values(shop: Shop) -> list[dict]:
    return [content_values(shop.view, t.spec) for t in live_tasks(shop.view, shop.get("api"))]


def list_runs(shop: Shop) -> list[tuple[str, TaskState]]:
    tasks = sorted(
        shop.view.tasks.by(service=shop.get("migrate").id), key=lambda t: t.meta.created_ns
    )
    return [(image_of(task.spec), task.status.State) for task in tasks if task.running_ns]


@pytest.fixture
def paused(shop: Shop) -> Shop:
    """Revision 2 has changed everything, added a service, and waits at the gate of its canary."""
    shop.deploy(release("v1", "v1"))
    extra = service("extra", networks=("back",))
    assert shop.deploy(release("v2", "v2", extra, key=b"2")) is S.PAUSED
    return shop


def test_refusal_names_the_flags(paused: Shop) -> None:
    with pytest.raises(DeployInProgress, match=r"--queue.*--replace.*--skip-canary"):
        paused.start(release("v3", "v2"))


def test_hotfix_takes_over_and_keeps_the_tasks_that_are_right(paused: Shop) -> None:
    api_ids = {task.id for task in live_tasks(paused.view, paused.get("api"))}
    hotfix = release("v3", "v2", key=b"2")
    plan = paused.plan(hotfix, Replace=True, SkipCanary=True)

    state = paused.deploy(hotfix, Replace=True, SkipCanary=True, PlanID=plan.ID)

    assert (plan.Errors, state, paused.images) == ([], S.DEPLOYED, {"api": V2, "web": V3})
    assert {task.id for task in live_tasks(paused.view, paused.get("api"))} == api_ids
    assert [network.spec.Name for network in paused.view.networks] == ["ingress"]
    assert [(r.State, r.Reason) for r in list_history(paused.env, "shop")] == [
        (S.DEPLOYED, ""),
        (S.SUPERSEDED, "replaced by revision 3"),
        (S.DEPLOYED, ""),
    ]
    assert (paused.roll_back(), paused.images) == (S.DEPLOYED, {"api": V1, "web": V1})


@pytest.mark.slow_cases
@pytest.mark.parametrize("skips_canary", [False, True])
@pytest.mark.parametrize("key", [b"2", b"3"])
@pytest.mark.parametrize(("web", "api"), [(BROKEN, "v2"), ("v2", BROKEN), (BROKEN, "v3")])
def test_failed_hotfix_returns_to_the_last_good_release(
    paused: Shop, web: str, api: str, key: bytes, skips_canary: bool
) -> None:
    paused.start(release(web, api, key=key), Replace=True, SkipCanary=skips_canary)
    paused.replace_leader(1, from_snapshot=True)
    paused.wait(20)

    assert (paused.settle(), paused.images) == (S.ROLLED_BACK, {"api": V1, "web": V1})
    assert (paused.secrets, list_values(paused)) == ({b"1": True}, [{"shop_key": 1}] * 2)
    assert [network.spec.Name for network in paused.view.networks] == ["ingress"]


@pytest.mark.slow_cases
@pytest.mark.parametrize("after_s", [0, 0.5, 2, 6])
def test_abort_of_a_second_hotfix_undoes_all_three_deploys(paused: Shop, after_s: float) -> None:
    for image, key in (("v3", b"3"), ("v4", b"4")):
        paused.start(release(image, image, key=key), Replace=True)
        paused.wait(after_s)

    assert (paused.roll_back(), paused.images) == (S.ROLLED_BACK, {"api": V1, "web": V1})
    assert paused.secrets == {b"1": True}


def test_hotfix_may_be_the_last_good_release_with_its_secret(paused: Shop) -> None:
    assert paused.deploy(release("v1", "v1"), Replace=True) is S.DEPLOYED
    assert (paused.images, list_values(paused)) == ({"api": V1, "web": V1}, [{"shop_key": 1}] * 2)


def test_hotfix_has_its_own_canary_against_the_last_good_release(paused: Shop) -> None:
    assert paused.deploy(release("v3", "v2", key=b"2"), Replace=True) is S.PAUSED
    assert {*paused.images["web"]} == {"v1", "v3"}


def test_same_release_without_its_canary_finishes_the_deploy(paused: Shop) -> None:
    state = paused.deploy(release("v2", "v2", key=b"2"), Replace=True, SkipCanary=True)

    assert (state, paused.images["web"]) == (S.DEPLOYED, V2)


@pytest.mark.slow_cases
@pytest.mark.parametrize("name", ["shop_key", "token"])
def test_rotation_during_the_replaced_deploy_outlasts_the_rollback(shop: Shop, name: str) -> None:
    shop.call(create_object(shop.env, SECRET, SecretSpec(Name="token", Data=b"1")))
    shop.deploy(release("v1", "v1", secrets=(name,)))
    shop.deploy(release("v2", "v2", secrets=(name,)))
    shop.call(rotate_secret_or_config(shop.env, SECRET, name, b"7", SYSTEM))
    shop.wait(30)

    assert shop.deploy(release(BROKEN, "v3", secrets=(name,)), Replace=True) is S.ROLLED_BACK
    assert (shop.images["api"], list_values(shop)) == (V1, [{name: 7}] * 2)


@pytest.mark.slow_cases
@pytest.mark.parametrize("after_s", [0, 1, 3, 6, 9, 12])
def test_hotfix_replaces_a_failing_deploy_or_its_rollback(shop: Shop, after_s: float) -> None:
    shop.deploy(stack(service("web")))
    shop.start(stack(service("web", BROKEN), service("new", BROKEN)))
    shop.wait(after_s)

    assert (
        shop.deploy(stack(service("web", "v3"), service("new", "v3")), Replace=True) is S.DEPLOYED
    )
    assert shop.images == {"new": V3, "web": V3}


def test_hotfix_waits_for_the_services_that_it_inherits(shop: Shop) -> None:
    shop.start(stack(service("web", BROKEN), service("api")))

    state = shop.deploy(stack(service("web", BROKEN), service("api", "v2")), Replace=True)

    assert (state, shop.services) == (S.ROLLED_BACK, [])


def test_running_migration_is_not_replaced(shop: Shop) -> None:
    shop.deploy(migrated("v1"))
    shop.start(migrated("v2"))
    while len(list_runs(shop)) < 2:
        shop.wait(0.1)

    with pytest.raises(JobInProgress, match="still running the job shop_migrate"):
        shop.start(migrated("v3"), Replace=True)
    shop.wait(3.5)

    assert shop.deploy(migrated("v3"), Replace=True) is S.DEPLOYED
    assert list_runs(shop) == [(image, TaskState.COMPLETE) for image in ("v1", "v2", "v3")]


def test_migration_that_starts_after_the_replacement_runs_to_its_end(shop: Shop) -> None:
    for agent in shop.agents.values():
        agent.planned_exits["v1"] = 40, TaskState.COMPLETE
        agent.planned_exits["never"] = 0, TaskState.FAILED
    shop.start(stack(*migrated("v1", db="never").Services[:2], service("web", "v3")))

    shop.start(migrated("v2"), Replace=True)
    seen = set()
    while not shop.revision.State.is_final:
        shop.wait(0.5)
        seen |= {*list_runs(shop)}
        assert sum(state is TaskState.RUNNING for _, state in list_runs(shop)) <= 1

    assert shop.revision.State is S.DEPLOYED
    assert {("v1", TaskState.COMPLETE), ("v2", TaskState.COMPLETE)} <= seen


@pytest.mark.parametrize("mode", [replicas(2), GLOBAL])
def test_canary_is_skipped_only_once(shop: Shop, mode) -> None:
    shop.deploy(stack(service("web", "v1", mode, labels=CANARY)))
    hotfix = stack(service("web", "v2", mode, labels=CANARY))
    assert [change.Strategy for change in shop.plan(hotfix, SkipCanary=True).Changes] == [""]

    assert shop.deploy(hotfix, SkipCanary=True) is S.DEPLOYED

    assert ({*shop.images["web"]}, shop.plan(hotfix).Changes) == ({"v2"}, [])
    assert shop.deploy(stack(service("web", "v3", mode, labels=CANARY))) is S.PAUSED


@pytest.mark.slow_cases
@pytest.mark.parametrize("steps", ["25:pause,100", "75:pause,100"])
@pytest.mark.parametrize("image", ["v2", "v3"])
def test_service_keeps_a_task_when_its_canary_is_cut_short(shop: Shop, steps, image) -> None:
    labels = {**CANARY, "skep.rollout.steps": steps}
    shop.deploy(stack(service("web", labels=labels)))
    shop.deploy(stack(service("web", "v2", labels=labels)))

    shop.start(stack(service("web", image, labels=labels)), Replace=True, SkipCanary=True)

    while not shop.revision.State.is_final:
        tasks = live_tasks(shop.view, shop.get("web"))
        assert TaskState.RUNNING in {task.status.State for task in tasks}
        shop.wait(0.1)
    assert shop.images == {"web": [image] * 2}

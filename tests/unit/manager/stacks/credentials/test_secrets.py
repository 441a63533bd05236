"""Code goes back and credentials stay; plans name the credentials that change."""

from __future__ import annotations

from typing import Any

import msgspec
import pytest
from msgspec.structs import replace

from manager.rollouts.core.machine import RolloutCommand
from manager.secrets.core.versions import MAX_REMOVED_VALUES
from manager.secrets.kinds import SECRET
from manager.secrets.operations import create_object, remove_object
from manager.secrets.retention_loop import REMOVAL_GRACE_S
from manager.secrets.rollback import roll_back_secret_or_config
from manager.secrets.rotate import rotate_secret_or_config
from manager.services.revisions import roll_back_to_revision
from manager.services.update import roll_back_service
from manager.stacks.manual_rollback import plan_rollback, roll_back_stack
from skep.api.access.principal import SYSTEM
from skep.api.errors import InvalidArgument, NotFound
from skep.api.types.configs import ConfigSpec
from skep.api.types.containers import Mount
from skep.api.types.deploys.stacks import DeployState as S
from skep.api.types.deploys.stacks import (
    StackDefaults,
    StackRollbackPlan,
    StackRollbackRequest,
    StackSpec,
)
from skep.api.types.secrets import SecretSpec
from skep.api.types.services import UpdateConfig
from tests.stateful.invariants import image_of, live_tasks
from tests.stateful.specs import content_values, with_container
from tests.unit.manager.orchestrator.core.world import replicas
from tests.unit.manager.stacks.harness import BROKEN, CANARY, Shop, service, stack

KEY = ("shop_key",)
OLD_DEFAULTS = StackDefaults.V0_3


def release(image: str, key: int, **options: Any) -> StackSpec:
    return stack(service("web", image, secrets=KEY, **options), key=b"%d" % key)


def rotate(shop: Shop, key: int, wait_s: float = 60) -> None:
    shop.call(rotate_secret_or_config(shop.env, SECRET, "shop_key", b"%d" % key, SYSTEM))
    shop.wait(wait_s)


def running(shop: Shop) -> set[tuple[str, int]]:
    """Return the image and the key of the web's tasks."""
    return {
        (image_of(task.spec), *content_values(shop.view, task.spec).values())
        for task in live_tasks(shop.view, shop.get("web"))
    }


def plan_back(shop: Shop, **options: Any) -> StackRollbackPlan:
    return shop.call(plan_rollback(shop.env, "shop", StackRollbackRequest(**options)))


def undo_update(shop: Shop) -> list[str]:
    """Run `docker service rollback`, and return its warnings."""
    web = shop.get("web")
    response = shop.call(roll_back_service(shop.env, web.id, web.meta.version_index))
    shop.wait(60)
    return response.Warnings or []


@pytest.mark.parametrize("is_rotated_by_deploy", [False, True])
def test_rollback_keeps_a_rotated_secret_and_says_so(shop: Shop, is_rotated_by_deploy) -> None:
    shop.deploy(release("v1", 1))
    shop.deploy(release("v2", 2 if is_rotated_by_deploy else 1))
    rotate(shop, 2)

    [hazard] = plan_back(shop).Hazards

    assert (shop.roll_back(), running(shop)) == (S.DEPLOYED, {("v1", 2)})
    assert "the services keep the present value, version 2" in hazard.Message
    assert "--restore-secrets" in hazard.Remedy


@pytest.mark.slow_cases
@pytest.mark.parametrize(
    ("defaults", "restores", "key"),
    [(None, True, 1), (OLD_DEFAULTS, None, 1), (OLD_DEFAULTS, False, 2)],
)
def test_flag_or_old_defaults_decide_whether_a_rollback_restores_secrets(
    shop: Shop, defaults, restores, key
) -> None:
    shop.deploy(release("v1", 1), Defaults=defaults)
    shop.deploy(release("v2", 1))
    rotate(shop, 2)
    request = StackRollbackRequest(RestoreSecrets=restores)
    plan = plan_back(shop, RestoreSecrets=restores)

    response = shop.call(roll_back_stack(shop.env, "shop", request, SYSTEM))

    assert (shop.settle(), running(shop)) == (S.DEPLOYED, {("v1", key)})
    assert [replace(change, Tasks=None) for change in plan.Changes] == response.Changes
    assert plan.Hazards == response.Hazards
    assert ("its rotation is undone" in response.Hazards[0].Message) == (key == 1)
    assert (b"(new content)" in msgspec.json.encode(plan)) == (
        defaults is OLD_DEFAULTS and key == 1
    )


def test_rollback_restores_a_config(shop: Shop) -> None:
    for data in (b"1", b"2"):
        shop.deploy(replace(release("v1", 1), Configs=[ConfigSpec(Name="shop_conf", Data=data)]))

    shop.roll_back()

    assert shop.view.configs.find(name="shop_conf").spec.Data == b"1"


def test_rollback_keeps_the_present_login_of_a_registry(shop: Shop) -> None:
    shop.deploy(release("v1", 1), RegistryAuth={"shop_web": "revoked"})
    shop.deploy(release("v2", 1), RegistryAuth={"shop_web": "valid"})

    shop.roll_back()

    assert (running(shop), shop.get("web").registry_auth) == ({("v1", 1)}, "valid")


def test_old_checkout_deploys_its_code_and_keeps_the_rotation(shop: Shop) -> None:
    shop.deploy(release("v1", 1))
    rotate(shop, 2)

    response = shop.start(release("v2", 1))

    assert (shop.settle(), running(shop)) == (S.DEPLOYED, {("v2", 2)})
    assert "the file's value is outdated and is not deployed" in response.Hazards[0].Message
    shop.deploy(release("v2", 1), RestoreSecrets=True)
    assert running(shop) == {("v2", 1)}


def test_old_checkout_of_a_stack_with_old_defaults_gets_a_hazard(shop: Shop) -> None:
    shop.deploy(release("v1", 1), Defaults=OLD_DEFAULTS)
    rotate(shop, 2)

    [hazard] = shop.start(release("v2", 1)).Hazards

    assert (shop.settle(), running(shop)) == (S.DEPLOYED, {("v2", 1)})
    assert ("rotation is undone" in hazard.Message, "--keep-secrets" in hazard.Remedy) == (
        True,
    ) * 2


def test_old_value_is_recognized_after_its_version_is_removed(shop: Shop) -> None:
    def unused(image: str, key: int) -> StackSpec:
        return stack(service("web", image, replicas(0)), key=b"%d" % key)

    shop.deploy(unused("v0", 1))
    last = 2 * MAX_REMOVED_VALUES
    for key in range(2, last + 1):
        rotate(shop, key, wait_s=0)
    for number in range(1, 12):  # the revision that had the first value goes
        shop.deploy(unused(f"v{number}", last))
    shop.wait(REMOVAL_GRACE_S * 2)
    assert b"1" not in shop.secrets

    for key in (1, last - 20):
        assert shop.start(unused("v11", key)).IsUnchanged
    shop.deploy(unused("v11", last + 1))

    assert shop.view.secrets.find(name="shop_key").spec.Data == b"%d" % (last + 1)


def test_failed_deploy_takes_its_new_value_back_and_can_be_repeated(shop: Shop) -> None:
    shop.deploy(release("v1", 1))

    assert (shop.deploy(release(BROKEN, 2)), running(shop)) == (S.ROLLED_BACK, {("v1", 1)})
    assert (shop.deploy(release("v2", 2)), running(shop)) == (S.DEPLOYED, {("v2", 2)})


def test_failed_deploy_keeps_its_new_value_on_request(shop: Shop) -> None:
    shop.deploy(release("v1", 1))

    state = shop.deploy(release(BROKEN, 2), RestoreSecrets=False)

    assert (state, running(shop), shop.secrets[b"2"]) == (S.ROLLED_BACK, {("v1", 2)}, True)


def test_failed_deploy_of_an_old_checkout_keeps_the_rotation(shop: Shop) -> None:
    shop.deploy(release("v1", 1))
    rotate(shop, 2)

    assert (shop.deploy(release(BROKEN, 1)), running(shop)) == (S.ROLLED_BACK, {("v1", 2)})


def test_rollback_of_a_secret_during_a_deploy_outlasts_the_deploy(shop: Shop) -> None:
    shop.deploy(release("v1", 1))
    rotate(shop, 2)
    shop.start(release(BROKEN, 2))
    shop.wait(1)

    shop.call(roll_back_secret_or_config(shop.env, SECRET, "shop_key", 0, SYSTEM))

    assert (shop.settle(), running(shop)) == (S.ROLLED_BACK, {("v1", 1)})


def test_deploy_does_not_bring_back_a_rotation_that_all_services_took_back(shop: Shop) -> None:
    shop.deploy(release("v1", 1))
    rotate(shop, 2)
    undo_update(shop)
    assert running(shop) == {("v1", 1)}

    [hazard] = shop.start(release("v2", 1)).Hazards

    assert (shop.settle(), running(shop)) == (S.DEPLOYED, {("v2", 1)})
    assert hazard.Message == "its rotation has failed: it returns to the value of version 1"


def test_second_rollback_undoes_the_first_with_the_old_defaults(shop: Shop) -> None:
    for image in ("v1", "v2", "v3"):
        shop.deploy(release(image, 1), Defaults=OLD_DEFAULTS)
    images = []

    for _ in range(2):
        shop.roll_back()
        images.append(shop.images["web"][0])

    assert images == ["v2", "v3"]


def test_second_rollback_goes_further_back(shop: Shop) -> None:
    for image in ("v1", "v2", "v3"):
        shop.deploy(release(image, 1))
    images = []

    for _ in range(2):
        shop.roll_back()
        images.append(shop.images["web"][0])

    assert images == ["v2", "v1"]
    with pytest.raises(NotFound, match="no earlier revision"):
        shop.roll_back()
    shop.deploy(release("v4", 1))
    assert (shop.roll_back(), running(shop)) == (S.DEPLOYED, {("v1", 1)})


@pytest.mark.parametrize(("restores", "key"), [(None, 1), (False, 2)])
def test_plan_of_a_rollback_during_a_deploy_changes_nothing(shop: Shop, restores, key) -> None:
    shop.deploy(release("v1", 1, labels=CANARY))
    second = release("v2", 2, labels=CANARY)
    shop.deploy(replace(second, Services=[*second.Services, service("new")]))

    plan = plan_back(shop, RestoreSecrets=restores)

    assert (plan.IsAborted, plan.Revision, shop.settle()) == (True, 2, S.PAUSED)
    changes = [(change.Action, change.Name) for change in plan.Changes]
    undone = [("update", "shop_key")] if key == 1 else []
    assert changes == [*undone, ("update", "shop_web"), ("remove", "shop_new")]
    assert len(plan.Hazards) == len(undone)
    assert shop.roll_back(RestoreSecrets=restores) is S.ROLLED_BACK
    assert running(shop) == {("v1", key)}


@pytest.mark.parametrize(("defaults", "key"), [(None, 2), (OLD_DEFAULTS, 1)])
def test_rollback_of_a_service_keeps_the_secret_of_a_finished_deploy(
    shop: Shop, defaults, key
) -> None:
    shop.deploy(release("v1", 1), Defaults=defaults)
    shop.deploy(release("v2", 2))

    [warning] = undo_update(shop)

    assert (running(shop), "shop_key" in warning) == ({("v1", key)}, True)


@pytest.mark.slow_cases
@pytest.mark.parametrize(
    ("defaults", "restores", "key"),
    [(None, None, 2), (None, True, 1), (OLD_DEFAULTS, None, 1), (OLD_DEFAULTS, False, 2)],
)
def test_rollback_to_a_revision_of_a_service_can_be_repeated(
    shop: Shop, defaults, restores, key
) -> None:
    shop.deploy(release("v1", 1), Defaults=defaults)
    rotate(shop, 2)
    shop.deploy(release("v2", 2))

    for _ in range(2):
        shop.call(roll_back_to_revision(shop.env, "shop_web", 1, SYSTEM, restores))
        shop.wait(60)

        assert running(shop) == {("v1", key)}


def test_failed_update_that_dropped_a_secret_returns_with_its_rotation(shop: Shop) -> None:
    shop.deploy(release("v1", 1))
    failing = with_container(shop.get("web").spec, Image=BROKEN, Secrets=[])
    config = UpdateConfig(Parallelism=1, FailureAction="rollback")
    shop.update("web", replace(failing, UpdateConfig=config))

    rotate(shop, 2, wait_s=120)

    assert running(shop) == {("v1", 2)}


@pytest.mark.parametrize("is_deploy", [False, True])
def test_abort_of_a_later_change_keeps_the_rotation_whose_rollout_it_replaced(
    shop: Shop, is_deploy
) -> None:
    shop.deploy(release("v1", 1, labels=CANARY))
    rotate(shop, 2)
    if is_deploy:
        shop.start(release("v2", 2, labels=CANARY))
    else:
        shop.update("web", with_container(shop.get("web").spec, Image="v2"))
    shop.wait(60)

    shop.control("web", RolloutCommand.ABORT)
    shop.wait(60)

    assert running(shop) == {("v1", 2)}


def test_abort_of_a_rotation_undoes_it(shop: Shop) -> None:
    shop.deploy(release("v1", 1, labels=CANARY))
    rotate(shop, 2)

    shop.control("web", RolloutCommand.ABORT)
    shop.wait(60)

    assert running(shop) == {("v1", 1)}


def test_removal_of_a_secret_with_all_versions_forgets_its_values(shop: Shop) -> None:
    shop.call(create_object(shop.env, SECRET, SecretSpec(Name="shop_key", Data=b"1")))
    rotate(shop, 2, wait_s=0)
    for secret in [*shop.view.secrets]:
        shop.call(remove_object(shop.env, SECRET, secret.id))

    assert (shop.deploy(release("v1", 1)), running(shop)) == (S.DEPLOYED, {("v1", 1)})


@pytest.mark.parametrize(
    ("variable", "mounts", "is_hazard"),
    [
        ("POSTGRES_PASSWORD", [Mount(Type="volume", Source="shop_data", Target="/data")], True),
        ("RABBITMQ_DEFAULT_PASS", [Mount(Type="volume", Target="/data")], True),
        ("POSTGRES_PASSWORD", [], False),
        ("POSTGRES_PASSWORD_FILE", [Mount(Type="volume", Target="/data")], False),
        ("MYSQL_ALLOW_EMPTY_PASSWORD", [Mount(Type="volume", Target="/data")], False),
    ],
)
def test_changed_password_of_a_service_with_data_is_a_hazard_up_to_0_5(
    shop: Shop, variable, mounts, is_hazard
) -> None:
    def database(value: str) -> StackSpec:
        spec = service("db", mode=replicas(0))
        return stack(with_container(spec, Env=[f"{variable}={value}"], Mounts=mounts))

    shop.deploy(database("first"), Defaults=StackDefaults.V0_5)

    hazards = [h for h in shop.plan(database("second")).Hazards if h.Kind == "credential"]

    assert [hazard.Object for hazard in hazards] == ["service shop_db"] * is_hazard
    assert "second" not in repr(hazards)


def test_new_value_of_a_secret_is_a_hazard_up_to_0_5(shop: Shop) -> None:
    assert shop.plan(release("v1", 1)).Hazards == []
    shop.deploy(release("v1", 1), Defaults=StackDefaults.V0_5)

    [hazard] = shop.plan(release("v1", 2)).Hazards

    assert (hazard.Kind, hazard.Object) == ("credential", "secret shop_key")


def test_missing_login_is_a_hazard_unless_an_earlier_deploy_has_sent_one(shop: Shop) -> None:
    private = stack(service("web", "registry.example.com/web:1"))

    [hazard] = shop.plan(private, DeniedServices=["shop_web"]).Hazards
    shop.deploy(private, RegistryAuth={"shop_web": "login"})

    remedy = "run `docker login registry.example.com`, and deploy with --with-registry-auth"
    assert (hazard.Kind, hazard.Remedy) == ("registry", remedy)
    assert shop.plan(private, DeniedServices=["shop_web"]).Hazards == []


def test_invalid_file_of_variables_is_refused_before_any_task_stops(shop: Shop) -> None:
    web = service("web", secrets=KEY, labels={"skep.secrets.env-file": "shop_key"})
    shop.deploy(stack(web, key=b"A=1"))
    tasks, invalid = live_tasks(shop.view, shop.get("web")), b"A=2\nhunter2"

    with pytest.raises(InvalidArgument, match=r"service shop_web: line 2: expected NAME=value$"):
        shop.start(stack(web, key=invalid))
    with pytest.raises(InvalidArgument, match=r"service shop_web: line 2: expected NAME=value$"):
        shop.call(rotate_secret_or_config(shop.env, SECRET, "shop_key", invalid, SYSTEM))

    assert (live_tasks(shop.view, shop.get("web")), shop.secrets) == (tasks, {b"A=1": True})


def test_file_of_variables_needs_a_secret_of_the_service(shop: Shop) -> None:
    web = service("web", secrets=KEY, labels={"skep.secrets.env-file": "shop_key,other"})

    [error] = shop.plan(stack(web, key=b"A=1")).Errors

    assert "is not the target of a secret or config of the service" in error


def test_new_file_of_variables_replaces_tasks_despite_a_change_mode(shop: Shop) -> None:
    labels = {"skep.secrets.env-file": "shop_key", "skep.secrets.change-mode": "none"}
    web = service("web", secrets=KEY, labels=labels)
    shop.deploy(stack(web, key=b"A=1"))

    tasks = shop.plan(stack(web, key=b"A=2")).Changes[-1].Tasks

    assert (tasks.Replaced, tasks.Reloaded) == (2, 0)


def test_old_file_of_variables_with_a_new_line_does_not_undo_a_rotation(shop: Shop) -> None:
    web = service("web", secrets=KEY, labels={"skep.secrets.env-file": "shop_key"})
    shop.deploy(stack(web, key=b"DB_PASSWORD=leaked\nMODE=a"))
    shop.deploy(stack(web, key=b"DB_PASSWORD=fresh\nMODE=b"))
    old, updated = (
        stack(web, key=b"DB_PASSWORD=%s\nMODE=a\nNEW=x" % v) for v in (b"leaked", b"fresh")
    )

    [error], note = shop.plan(old).Errors, shop.plan(updated).Notes[0]

    assert "values that a rotation has replaced (DB_PASSWORD)" in error
    assert "its value changes (variables: MODE, NEW)" in note.Message
    assert (shop.plan(updated).Errors, shop.plan(old, RestoreSecrets=True).Errors) == ([], [])

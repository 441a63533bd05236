"""A deploy that changes a database's password is undone without locking the clients out."""

import pytest

from manager.stacks.core.refusals import HazardsNotAccepted
from manager.stacks.manual_rollback import plan_rollback, roll_back_stack
from manager.stacks.status import list_history
from skep.api.access.principal import SYSTEM
from skep.api.types.containers import Mount
from skep.api.types.deploys.stacks import DeployState as S
from skep.api.types.deploys.stacks import StackDefaults, StackRollbackRequest
from tests.stateful.invariants import live_tasks
from tests.stateful.specs import with_container
from tests.unit.manager.orchestrator.core.world import job, replicas
from tests.unit.manager.stacks.harness import BROKEN, CANARY, service, stack

DATA = Mount(Type="volume", Source="shop_data", Target="/var/lib/postgresql/data")


def release(image, password, migration=None, labels=None):
    """Return a stack whose worker reads the password from a secret of its own."""
    env = [f"URL=pg://shop:{password}@db/shop"]
    needs = {"skep.depends_on": "migrate:complete"} if migration else {}
    db = service("db", "postgres:16", replicas(1))
    services = [
        with_container(db, Env=[f"POSTGRES_PASSWORD={password}"], Mounts=[DATA]),
        with_container(service("web", image, labels=needs | (labels or {})), Env=env),
        service("worker", image, replicas(1), labels=needs, secrets=("shop_key",)),
    ]
    if migration:
        migrate = service("migrate", migration, job(1), labels={"skep.depends_on": "db"})
        services.append(with_container(migrate, Env=env))
    return stack(*services, key=password.encode())


def deploy(shop, spec, **options):
    return shop.deploy(spec, Accept=shop.list_stops(spec, **options), **options)


def assert_first_release_has(shop, password):
    def list_containers(name):
        return [task.spec.ContainerSpec for task in live_tasks(shop.view, shop.get(name))]

    [db], [worker] = list_containers("db"), list_containers("worker")
    secret = shop.view.secrets.require(worker.Secrets[0].SecretID)
    web = {(container.Image, *container.Env) for container in list_containers("web")}
    assert web == {("v1", f"URL=pg://shop:{password}@db/shop")}
    assert (worker.Image, secret.spec.Data) == ("v1", password.encode())
    assert db.Env == [f"POSTGRES_PASSWORD={password}"]


def pause_canary(shop, migration=None, **options):
    shop.deploy(release("v1", "old", migration, CANARY), Commit="c1", Message="first")
    assert deploy(shop, release("v2", "new", migration, CANARY), **options) is S.PAUSED


@pytest.mark.slow_cases
@pytest.mark.parametrize(("restores", "password"), [(None, "new"), (True, "old")])
def test_aborted_canary_keeps_the_password_that_its_migration_has_used(shop, restores, password):
    pause_canary(shop, "m1")

    assert shop.roll_back(RestoreSecrets=restores) is S.ROLLED_BACK
    assert_first_release_has(shop, password)


@pytest.mark.slow_cases
@pytest.mark.parametrize(("restores", "password"), [(False, "new"), (True, "old")])
def test_abort_without_evidence_asks_for_the_valid_password(shop, restores, password):
    pause_canary(shop)

    with pytest.raises(HazardsNotAccepted, match="former password of shop_db"):
        shop.roll_back()

    assert shop.settle() is S.PAUSED
    assert shop.roll_back(RestoreSecrets=restores) is S.ROLLED_BACK
    assert_first_release_has(shop, password)


def test_abort_accepts_the_hazard_of_its_plan(shop):
    pause_canary(shop)
    plan = shop.call(plan_rollback(shop.env, "shop", StackRollbackRequest()))

    assert shop.roll_back(Accept=[h.Name for h in plan.Hazards if h.Name]) is S.ROLLED_BACK
    assert_first_release_has(shop, "old")


def test_failed_release_keeps_the_password_and_names_the_way_back(shop):
    shop.deploy(release("v1", "old", "m1"))

    assert deploy(shop, release(BROKEN, "new", "m2")) is S.ROLLED_BACK
    assert_first_release_has(shop, "new")
    assert "the work of shop_migrate is not undone" in shop.revision.Reason
    assert "`skep stack rollback shop --restore-secrets`" in shop.revision.Reason

    plan = shop.call(plan_rollback(shop.env, "shop", StackRollbackRequest(RestoreSecrets=True)))
    shop.roll_back(RestoreSecrets=True, Accept=[h.Name for h in plan.Hazards if h.Name])
    assert_first_release_has(shop, "old")


def test_failed_migration_names_the_flag_that_gives_all_services_the_password(shop):
    shop.deploy(release("v1", "old", "m1"))

    assert deploy(shop, release("v2", "new", BROKEN)) is S.ROLLED_BACK
    assert_first_release_has(shop, "old")
    assert "former password of shop_db" in shop.revision.Reason
    assert "not undone" not in shop.revision.Reason

    assert deploy(shop, release("v2", "new", BROKEN), RestoreSecrets=False) is S.ROLLED_BACK
    assert_first_release_has(shop, "new")


def test_failed_hotfix_keeps_the_password_of_the_deploy_that_it_replaces(shop):
    pause_canary(shop, "m1")

    state = shop.deploy(release(BROKEN, "new", "m1", CANARY), Replace=True, SkipCanary=True)

    assert state is S.ROLLED_BACK
    assert_first_release_has(shop, "new")


def test_canary_whose_old_tasks_lack_the_password_is_blocked(shop):
    shop.deploy(release("v1", "old", labels=CANARY))
    spec = release("v1", "new", labels=CANARY)

    assert {name.split(":")[1] for name in shop.list_stops(spec)} == {"db", "web"}
    assert [name.split(":")[1] for name in shop.list_stops(spec, SkipCanary=True)] == ["db"]


@pytest.mark.parametrize(("restores", "warning"), [(False, "too late"), (True, "repeat")])
def test_flag_that_contradicts_a_running_rollback_gets_a_warning(shop, restores, warning):
    pause_canary(shop)

    for flag in (not restores, restores):
        request = StackRollbackRequest(RestoreSecrets=flag)
        response = shop.call(roll_back_stack(shop.env, "shop", request, SYSTEM))

    assert warning in response.Warnings[0]


def test_release_with_kept_credentials_keeps_its_commit(shop):
    pause_canary(shop, "m1")
    shop.roll_back()

    shop.start(release("v3", "new", "m1"))

    kept = list_history(shop.env, "shop")[1]
    assert kept.Summary == "revision 1 with newer credentials"
    assert (kept.Commit, kept.Message) == ("c1", "first")


def test_old_password_in_several_services_is_one_hazard(shop):
    pause_canary(shop, "m1")
    shop.roll_back()

    stops = shop.list_stops(release("v3", "old", "m1"))

    assert sorted(name.split(":")[1] for name in stops) == ["db", "shop"]


@pytest.mark.parametrize(("defaults", "is_named"), [(None, True), (StackDefaults.V0_4, False)])
def test_failed_deploy_names_the_credential_that_it_takes_back(shop, defaults, is_named):
    shop.deploy(stack(with_container(service("web"), Env=["TOKEN=old"])), Defaults=defaults)

    shop.deploy(stack(with_container(service("web", BROKEN), Env=["TOKEN=new"])))

    assert ("the services have the former TOKEN" in shop.revision.Reason) == is_named

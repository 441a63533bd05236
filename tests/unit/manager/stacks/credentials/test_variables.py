"""A replaced credential in a variable does not come back, while settings go back freely."""

import pytest

from manager.secrets.kinds import SECRET
from manager.secrets.retention_loop import REMOVAL_GRACE_S
from manager.secrets.rotate import rotate_secret_or_config
from manager.services.revisions import roll_back_to_revision
from manager.services.update import roll_back_service
from manager.stacks.core.history import KEPT_REVISIONS
from manager.stacks.manual_rollback import plan_rollback
from skep.api.access.principal import SYSTEM
from skep.api.compatibility import CompatibilityLevel
from skep.api.errors import SkepError
from skep.api.labels.table.rollouts import AUTO_ROLLBACK
from skep.api.types.containers import Mount
from skep.api.types.deploys.stacks import DeployState as S
from skep.api.types.deploys.stacks import StackDefaults, StackRollbackRequest
from tests.stateful.invariants import live_tasks
from tests.stateful.specs import with_container
from tests.unit.manager.orchestrator.core.world import replicas
from tests.unit.manager.stacks.harness import BROKEN, CANARY, service, stack

OLD, NEW = "URL=pg://shop:leaked@db/shop", "URL=pg://shop:fresh@db/shop"


def app(image, env, name="web", count=1, **options):
    return with_container(service(name, image, replicas(count), **options), Env=env.split())


def running(shop, name="web"):
    containers = [task.spec.ContainerSpec for task in live_tasks(shop.view, shop.get(name))]
    [result] = {(container.Image, " ".join(container.Env)) for container in containers}
    return result


def change_password(shop, **options):
    shop.deploy(stack(app("v1", OLD)), **options)
    shop.deploy(stack(app("v2", NEW)))


@pytest.mark.slow_cases
@pytest.mark.parametrize(
    ("old", "new", "expected"),
    [
        (f"{OLD} VERSION=1 LOG_LEVEL=a", f"{NEW} VERSION=2", f"{NEW} VERSION=1 LOG_LEVEL=a"),
        ("MAILER=8f3a1c9d7e", "MAILER=77b0e2aa41", "MAILER=77b0e2aa41"),
        ("U=pg://a:x@db/s?pool=1", "U=pg://b:y@pg/s?pool=2", "U=pg://b:y@db/s?pool=1"),
        ("U=pg://a:x@db/s?pool=1", "U=pg://a:x@db/s?pool=2", "U=pg://a:x@db/s?pool=1"),
        ("U=pg://a:x@one.test/s", "U=pg://a:y@two.test/t", "U=pg://a:y@two.test/t"),
        ("DB_USER=a DB_PASS=x", "DB_USER=b DB_PASS=y", "DB_USER=b DB_PASS=y"),
        ("DB_PASS=x COPY=x OTHER=x", "DB_PASS=y COPY=y OTHER=z", "DB_PASS=y COPY=y OTHER=x"),
        ("DB_PASS=x", "", "DB_PASS=x"),
    ],
)
def test_rollback_keeps_logins_and_restores_settings(shop, old, new, expected):
    shop.deploy(stack(app("v1", old)))
    shop.deploy(stack(app("v2", new)))

    assert (shop.roll_back(), running(shop)) == (S.DEPLOYED, ("v1", expected))


@pytest.mark.slow_cases
@pytest.mark.parametrize(
    ("defaults", "restores", "env"),
    [(None, None, NEW), (None, True, OLD), (StackDefaults.V0_4, None, OLD)],
)
def test_rollback_names_the_variable_and_follows_flag_and_defaults(shop, defaults, restores, env):
    change_password(shop, Defaults=defaults)
    request = StackRollbackRequest(RestoreSecrets=restores)

    [hazard] = shop.call(plan_rollback(shop.env, "shop", request)).Hazards
    shop.roll_back(RestoreSecrets=restores)

    assert ("in URL" in hazard.Message, running(shop)) == (True, ("v1", env))


def test_rollback_gives_a_pruned_service_and_a_renamed_variable_the_present_password(shop):
    shop.deploy(stack(app("v1", "DB_PASS=leaked"), app("v1", OLD, "worker")))
    shop.deploy(stack(app("v2", OLD)), Prune=True)
    shop.deploy(stack(app("v2", NEW)))

    shop.roll_back(1)

    assert (running(shop), running(shop, "worker")) == (("v1", "DB_PASS=fresh"), ("v1", NEW))


def test_rollback_keeps_a_password_in_the_servers_command_too(shop):
    for image, password in (("v1", "redis"), ("v2", "fresh")):
        cache = with_container(app(image, "", "cache"), Args=["redis", "--requirepass", password])
        shop.deploy(stack(app(image, f"URL=redis://:{password}@cache"), cache))

    shop.roll_back()

    [task] = live_tasks(shop.view, shop.get("cache"))
    assert task.spec.ContainerSpec.Args == ["redis", "--requirepass", "fresh"]
    assert running(shop) == ("v1", "URL=redis://:fresh@cache")


@pytest.mark.parametrize("is_docker", [False, True])
def test_rollback_of_a_service_keeps_the_password(shop, is_docker):
    change_password(shop)
    web = shop.get("web")

    response = shop.call(
        roll_back_service(shop.env, web.id, web.meta.version_index)
        if is_docker
        else roll_back_to_revision(shop.env, web.id, 1, SYSTEM)
    )
    shop.wait(60)

    assert (running(shop), "variable URL" in response.Warnings[0]) == (("v1", NEW), True)


@pytest.mark.parametrize(("restores", "env"), [(None, OLD), (False, NEW)])
def test_failed_deploy_returns_to_the_working_password_and_can_be_repeated(shop, restores, env):
    shop.deploy(stack(app("v1", OLD)))

    state = shop.deploy(stack(app(BROKEN, NEW)), RestoreSecrets=restores)

    assert (state, running(shop)) == (S.ROLLED_BACK, ("v1", env))
    assert (shop.deploy(stack(app("v2", NEW))), running(shop)) == (S.DEPLOYED, ("v2", NEW))


@pytest.mark.parametrize("is_hotfix", [False, True])
def test_canary_with_a_wrong_password_can_be_taken_back(shop, is_hotfix):
    first = stack(app("v1", OLD, count=2, labels=CANARY))
    shop.deploy(first)
    assert shop.deploy(stack(app("v2", NEW, count=2, labels=CANARY))) is S.PAUSED

    if is_hotfix:
        shop.deploy(first, Replace=True, SkipCanary=True)
    else:
        shop.roll_back()

    assert running(shop) == ("v1", OLD)


@pytest.mark.parametrize(("restores", "env"), [(True, OLD), (False, NEW)])
def test_old_checkout_stops_until_a_flag_chooses_the_password(shop, restores, env):
    change_password(shop)

    with pytest.raises(SkepError, match="a replaced credential is restored in URL"):
        shop.start(stack(app("v3", OLD)))
    shop.deploy(stack(app("v3", OLD)), RestoreSecrets=restores)

    assert running(shop) == ("v3", env)


def test_old_checkout_is_recognized_after_its_revision_is_deleted(shop):
    for number in range(KEPT_REVISIONS + 3):
        shop.deploy(stack(app(f"v{number}", NEW if number else OLD, count=0)))

    with pytest.raises(SkepError, match="a replaced credential is restored in URL"):
        shop.start(stack(app("v1", OLD)))


def test_rollback_by_a_watch_period_keeps_the_password(shop):
    labels = {AUTO_ROLLBACK.name: "10m"}
    shop.deploy(stack(app("v1", OLD, labels=labels)))
    assert shop.deploy(stack(app("v2", NEW, labels=labels))) is S.DEPLOYED

    shop.plan_crashes("v2", 1)
    shop.crash("web")
    shop.wait(300)

    assert running(shop) == ("v1", NEW)


def test_only_the_database_has_a_hazard_and_a_rollback_leaves_it_running(shop):
    def release(image, password):
        env = f"POSTGRES_PASSWORD={password}"
        media = Mount(Type="volume", Source="shop_media", Target="/app/media")
        data = Mount(Type="volume", Source="shop_data", Target="/var/lib/postgresql/data")
        db = with_container(app("postgres:16", env, "db"), Mounts=[data])
        return stack(with_container(app(image, env), Mounts=[media]), db)

    shop.deploy(release("v1", "old"))
    [hazard] = [h for h in shop.plan(release("v2", "new")).Hazards if h.Kind == "credential"]
    shop.deploy(release("v2", "new"), Accept=[hazard.Name])
    [task] = live_tasks(shop.view, shop.get("db"))

    shop.roll_back()

    assert (hazard.Object, running(shop)) == ("service shop_db", ("v1", "POSTGRES_PASSWORD=new"))
    assert [t.id for t in live_tasks(shop.view, shop.get("db"))] == [task.id]


def with_file(text):
    labels = {"skep.secrets.env-file": "shop_key"}
    web = service("web", mode=replicas(0), secrets=("shop_key",), labels=labels)
    return stack(web, key=text.replace(" ", "\n").encode())


def test_rollback_stops_if_a_secret_has_replaced_the_plain_password(shop):
    shop.deploy(stack(app("v1", OLD)))
    shop.deploy(with_file(NEW))

    with pytest.raises(SkepError, match="a replaced credential is restored in URL"):
        shop.roll_back()


@pytest.mark.parametrize("later_deploys", [0, KEPT_REVISIONS + 2])
def test_edited_file_cannot_undo_the_rotation_of_any_variable(shop, later_deploys):
    shop.deploy(with_file("GITHUB_PAT=leaked DOOR=sesame LOG_LEVEL=info"))
    fresh = "GITHUB_PAT=fresh\nDOOR=barley\nLOG_LEVEL=debug"
    shop.call(rotate_secret_or_config(shop.env, SECRET, "shop_key", fresh.encode(), SYSTEM))
    for number in range(later_deploys):
        shop.deploy(with_file(f"{fresh} VERSION={number}"))
    shop.wait(2 * REMOVAL_GRACE_S)
    assert any(b"leaked" in data for data in shop.secrets) == (not later_deploys)

    [error] = shop.plan(with_file("GH_TOKEN=leaked DOOR=sesame LOG_LEVEL=info")).Errors

    assert "values that a rotation has replaced (DOOR, GH_TOKEN)" in error


@pytest.mark.parametrize("is_rollback", [False, True])
def test_setting_in_a_secret_file_goes_back(shop, is_rollback):
    shop.deploy(with_file("KEY=k LOG_LEVEL=info"))
    shop.deploy(with_file("KEY=k LOG_LEVEL=debug"))

    state = shop.roll_back() if is_rollback else shop.deploy(with_file("KEY=k LOG_LEVEL=info"))

    assert (state, shop.secrets[b"KEY=k\nLOG_LEVEL=info"]) == (S.DEPLOYED, True)


def test_file_from_after_a_restored_setting_does_not_undo_a_rotation(shop):
    for text in ("KEY=leaked MODE=a", "KEY=leaked MODE=b", "KEY=leaked MODE=a", "KEY=new MODE=a"):
        shop.deploy(with_file(text))

    assert shop.start(with_file("KEY=leaked MODE=b")).IsUnchanged


def test_older_level_refuses_only_variables_with_the_name_of_a_credential(shop):
    shop.set_level(CompatibilityLevel.V0_4)
    shop.deploy(with_file("DB_PASSWORD=old THEME=light"))
    rotated = b"DB_PASSWORD=new\nTHEME=dark"
    shop.call(rotate_secret_or_config(shop.env, SECRET, "shop_key", rotated, SYSTEM))

    plan = shop.plan(with_file("DB_PASSWORD=new THEME=light"))
    [error] = shop.plan(with_file("DB_PASSWORD=old THEME=light VERSION=2")).Errors

    assert plan.Errors == []
    assert "returns to values that were replaced (THEME)" in plan.Warnings[0]
    assert "values that a rotation has replaced (DB_PASSWORD)" in error

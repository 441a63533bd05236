"""A database's new password reaches every client in its stack, or its rotation does not begin."""

from contextlib import closing

import pytest
from msgspec.structs import replace

from manager.orchestrator.core.dependencies import find_wait
from manager.secrets.kinds import SECRET
from manager.secrets.queries import inspect_rotation
from manager.secrets.rollback import roll_back_secret_or_config
from manager.secrets.rotate import plan_rotation, prepare_variable_rotation, rotate_secret_or_config
from manager.state.queries.password_copies import LOGINS
from skep.api.access.principal import SYSTEM
from skep.api.cluster_errors import InvalidSpec
from skep.api.compatibility import CompatibilityLevel
from skep.api.errors import Conflict
from skep.api.recipes.recipe import RECIPES
from skep.api.types.configs import ConfigReference, ConfigSpec
from skep.api.types.deploys.contents import ContentVersion
from skep.api.types.deploys.contents import RotationState as R
from skep.api.types.deploys.stacks import DeployState as S
from skep.api.types.deploys.stacks import StackDefaults
from skep.api.types.objects import Driver
from skep.api.types.secrets import FileTarget
from skep.api.types.services import UpdateConfig
from tests.stateful import synced
from tests.stateful.generated import build_spec
from tests.stateful.specs import with_container
from tests.unit.manager.access.admission.harness import IN_SHOP, Teams, refused, secret
from tests.unit.manager.orchestrator.claims.world import app
from tests.unit.manager.secrets.copies import (
    DB,
    EDITED_URL,
    NEW,
    NEW_URL,
    OLD,
    OLD_URL,
    URL,
    release,
)
from tests.unit.manager.secrets.sealed.harness import seal, to_file
from tests.unit.manager.stacks.databases import (
    FROM_FILE,
    database,
    deploy_slow_database,
    list_keys,
    list_states,
    refuse_password,
    rotate,
)
from tests.unit.manager.stacks.harness import BROKEN, CANARY, stack


def read(shop, name="shop_url"):
    return shop.view.secrets.find(name=name).spec.Data


def list_running(shop):
    return [*list_keys(shop, "db"), *list_keys(shop, "web")]


def roll_back(shop, name="shop_key"):
    return shop.call(roll_back_secret_or_config(shop.env, SECRET, name, 0, SYSTEM))


def rotate_url(shop, data):
    return shop.call(rotate_secret_or_config(shop.env, SECRET, "shop_url", data, SYSTEM))


def list_blocking(shop, spec):
    return [f"{h.Object}: {h.Message}" for h in shop.plan(spec).Hazards if h.Name]


def test_every_password_of_a_recipe_has_a_login():
    assert {name for recipe in RECIPES.values() for name in recipe.passwords} == LOGINS.keys()


@pytest.mark.slow_cases
@pytest.mark.parametrize("labels", [{}, CANARY, {"skep.secrets.change-mode": "none"}])
def test_client_gets_its_new_url_after_the_server_has_the_password(shop, labels):
    deploy_slow_database(shop, release(labels=labels))

    response = rotate(shop, NEW)

    assert (response.Services, response.Warnings) == (["shop_db", "shop_web"], [])
    assert response.ChangedSecrets == ["shop_url"]
    shop.wait(40)
    assert (list_keys(shop, "web"), list_states(shop)) == ([OLD_URL], [R.UPDATING] * 2)
    shop.wait(30)
    assert (list_running(shop), list_states(shop)) == ([NEW, NEW_URL], [R.DONE] * 2)


def test_refused_password_never_reaches_the_client_and_both_secrets_go_back(shop):
    deploy_slow_database(shop, release())
    tasks = shop.view.tasks.by(service=shop.get("web").id)
    rotate(shop, NEW)

    refuse_password(shop)

    assert (list_keys(shop, "web"), list_states(shop)) == ([OLD_URL], [R.HALTED] * 2)
    assert roll_back(shop).ChangedSecrets == ["shop_url"]
    shop.wait(70)
    assert (list_running(shop), list_states(shop)) == ([OLD, OLD_URL], [R.DONE] * 2)
    assert (read(shop), shop.view.tasks.require(tasks[0].id).ended_ns) == (OLD_URL, 0)


@pytest.mark.slow_cases
@pytest.mark.parametrize("action", ["pause", "rollback"])
def test_client_that_cannot_start_with_its_url_is_reported_as_locked_out(shop, action):
    spec = release()
    web = replace(spec.Services[1], UpdateConfig=UpdateConfig(Parallelism=1, FailureAction=action))
    shop.deploy(replace(spec, Services=[DB, web]))
    for agent in shop.agents.values():
        agent.missing_images.add("v1")

    rotate(shop, NEW)
    shop.wait(120)

    status = inspect_rotation(shop.view, SECRET, "shop_key", shop.env.store.now_ns())
    assert [service.Service for service in status.Services if service.IsLockedOut] == ["shop_web"]
    roll_back(shop)
    shop.wait(60)
    assert (list_running(shop), list_states(shop)) == ([OLD, OLD_URL], [R.DONE] * 2)


def test_rollback_keeps_a_later_edit_of_the_url(shop):
    shop.deploy(release())
    rotate(shop, NEW)
    shop.wait(30)
    shop.deploy(release(NEW, NEW_URL.replace(b"/postgres\n", b"/other")))

    roll_back(shop)

    assert read(shop) == OLD_URL.replace(b"/postgres\n", b"/other")


@pytest.mark.parametrize(("old", "new"), [(b"first!p@ssword-0123", b"plain"), (OLD, b"app")])
def test_rollback_restores_a_file_that_a_rotation_could_not_write(shop, old, new):
    content = b"[database]\npassword = %b\n" % old
    shop.deploy(release(old, content))
    rotate(shop, new)

    response = roll_back(shop)

    assert (read(shop), response.Warnings) == (content, [])


def test_url_cannot_return_to_a_former_password_alone(shop):
    shop.deploy(release())
    rotate(shop, NEW)
    shop.wait(30)

    with pytest.raises(Conflict, match="`skep secret rollback shop_key` returns both"):
        roll_back(shop, "shop_url")


def test_dry_run_names_the_other_secret_and_its_service(shop):
    shop.deploy(release())

    plan = shop.call(plan_rotation(shop.env, SECRET, "shop_key", NEW))

    updates = [(update.Service, update.Tasks) for update in plan.Updates]
    assert (plan.ChangedSecrets, updates) == (["shop_url"], [("shop_db", 1), ("shop_web", 1)])
    assert (read(shop, "shop_key"), read(shop)) == (OLD, OLD_URL)


def with_client(**fields):
    return release(OLD, OLD_URL, with_container(app("worker"), **fields))


def with_config():
    reference = ConfigReference(ConfigName="shop_conf", File=FileTarget(Name="/conf"))
    return replace(
        with_client(Configs=[reference]), Configs=[ConfigSpec(Name="shop_conf", Data=OLD_URL)]
    )


def with_template():
    key, url = (spec := release()).Secrets
    return replace(spec, Secrets=[key, replace(url, Templating=Driver("golang"))])


@pytest.mark.slow_cases
@pytest.mark.parametrize(
    ("spec", "reason"),
    [
        (with_client(Env=[f"URL={OLD_URL.decode()}"]), "shop_worker has .* the variable URL"),
        (with_client(Args=["--db-password", OLD.decode()]), "shop_worker has .* its command"),
        (with_config(), "shop_worker has .* the config shop_conf"),
        (with_template(), "shop_web has .* a template"),
        (release(url_labels={"skep.rotate": "off"}), "shop_web has .* forbids"),
        (release(url=OLD_URL.replace(b"@db", b"@pool")), "shop_web may have .* shop_url"),
        (release(url=b"db_password = " + OLD), "shop_web has .* only letters and digits"),
        (
            release(OLD, OLD_URL, app("other", image="postgres:17", secrets=("shop_url",))),
            "an undeclared database",
        ),
    ],
)
def test_rotation_is_refused_if_a_copy_cannot_change(shop, spec, reason):
    assert shop.deploy(spec) is S.DEPLOYED
    before = shop.secrets

    with pytest.raises(InvalidSpec, match=reason) as refusal:
        rotate(shop, NEW)

    assert (shop.secrets, OLD.decode() in refusal.value.message) == (before, False)


def test_rotation_is_refused_if_a_copy_is_sealed(shop):
    key, url = (spec := release()).Secrets
    sealed = to_file(seal(shop, OLD_URL, key="url"), "shop_url", "url")
    shop.deploy(replace(spec, Secrets=[key, replace(url, Data=b"")]), SealedSecrets=[sealed])

    with pytest.raises(InvalidSpec, match=r"shop_web has .* which is sealed"):
        rotate(shop, NEW)


def test_rotation_is_refused_if_a_driver_supplies_a_copy(shop):
    shop.deploy(replace(release(), Secrets=[release().Secrets[0], build_spec("shop_url")]))
    shop.call(rotate_secret_or_config(shop.env, SECRET, "shop_url", OLD_URL, SYSTEM))

    with pytest.raises(InvalidSpec, match=r"shop_web has .* which a driver supplies"):
        rotate(shop, NEW)


def test_rotation_is_refused_while_a_client_has_only_an_older_url(shop):
    shop.deploy(release())
    old = shop.get("web").spec
    shop.deploy(release(url=URL % b"mistyped"))
    shop.update("web", old)

    with pytest.raises(InvalidSpec, match=r"shop_web has .* uses an older version"):
        rotate(shop, NEW)


def hold_update(shop, spec):
    """Update the client to a spec whose tasks never start, so that its old task keeps running."""
    for agent in shop.agents.values():
        agent.missing_images.add("missing")
    config = UpdateConfig(Parallelism=1, Order="start-first", FailureAction="pause")
    shop.update("web", replace(with_container(spec, Image="missing"), UpdateConfig=config))
    shop.wait(60)


def test_rotation_is_refused_while_only_running_tasks_have_the_copy(shop):
    shop.deploy(release())
    hold_update(shop, shop.get("web").spec)
    rotate_url(shop, URL % b"mistyped")
    shop.wait(60)
    assert list_keys(shop, "web") == [OLD_URL]

    with pytest.raises(InvalidSpec, match=r"shop_web has .* `skep secret rollback shop_url`"):
        rotate(shop, NEW)

    roll_back(shop, "shop_url")
    assert rotate(shop, NEW).ChangedSecrets == ["shop_url"]


@pytest.mark.parametrize("name", ["shop_url", "shop_key"])
def test_rotation_is_refused_if_an_unfinished_update_drops_the_password(shop, name):
    spec = release()
    shop.deploy(replace(spec, Services=[DB, app("web", secrets=(name,))]))
    hold_update(shop, with_container(shop.get("web").spec, Secrets=[]))

    with pytest.raises(InvalidSpec, match=r"shop_web has .* finish or undo"):
        rotate(shop, NEW)


def test_outdated_url_with_an_edit_cannot_be_rotated_in(shop):
    shop.deploy(release())
    rotate(shop, NEW)
    shop.wait(30)
    reason = "shop_web would have a former password of shop_db in the secret shop_url"

    with pytest.raises(Conflict, match=reason):
        shop.call(plan_rotation(shop.env, SECRET, "shop_url", EDITED_URL))
    with pytest.raises(Conflict, match=reason):
        rotate_url(shop, EDITED_URL)

    assert rotate_url(shop, NEW_URL.replace(b"\n", b"?a=b")).Warnings == []


def test_outdated_url_stops_the_plan_of_a_stack_with_older_defaults(shop):
    shop.deploy(release(), Defaults=StackDefaults.V0_5)
    rotate(shop, NEW)
    shop.wait(60)

    [hazard] = list_blocking(shop, release(NEW, EDITED_URL))

    assert hazard.startswith("service shop_web: it has a former password of shop_db")


def test_older_level_only_warns_of_a_former_password_in_a_url(shop):
    shop.set_level(CompatibilityLevel.V0_5)
    shop.deploy(release(), Defaults=StackDefaults.V0_5)
    rotate(shop, NEW)
    shop.wait(30)

    [warning] = rotate_url(shop, EDITED_URL).Warnings

    assert "a former password of shop_db" in warning


def test_accepted_former_password_waits_with_its_reason_and_stops_the_next_rotation(shop):
    shop.deploy(release())
    rotate(shop, NEW)
    shop.wait(30)
    outdated = release(NEW, EDITED_URL)

    shop.start(outdated, Accept=shop.list_stops(outdated))
    shop.wait(30)

    assert "the update has a former one" in find_wait(shop.view, shop.get("web")).reason
    with pytest.raises(InvalidSpec, match=r"shop_web has .* uses an older version"):
        rotate(shop, b"third-password-0123")


def test_common_password_changes_only_where_it_is_a_password(shop):
    worker = with_container(app("worker"), Env=["DB_USER=postgres"], Args=["-U", "postgres"])
    shop.deploy(release(b"postgres", URL % b"postgres", worker))

    assert rotate(shop, NEW).Services == ["shop_db", "shop_web"]
    assert read(shop) == NEW_URL


def test_other_user_keeps_an_equal_password(shop):
    url = OLD_URL.replace(b"//postgres", b"//reader")
    shop.deploy(release(url=url))

    assert (rotate(shop, NEW).Services, read(shop)) == (["shop_db"], url)


def test_older_level_only_names_the_client(shop):
    shop.set_level(CompatibilityLevel.V0_5)
    shop.deploy(release(), Defaults=StackDefaults.V0_5)

    [warning] = rotate(shop, NEW).Warnings

    assert ("shop_web has the password of shop_db" in warning, read(shop)) == (True, OLD_URL)
    assert "`skep compatibility set 0.6.0`" in warning


def share_env_file(content):
    options = {"labels": {"skep.secrets.env-file": "shop_key"}, "secrets": ("shop_key",)}
    return stack(database(**options), app("web", **options), key=content)


@pytest.mark.parametrize("reference", [OLD, b"${POSTGRES_PASSWORD}"])
def test_rotation_of_one_variable_changes_the_url_beside_it(shop, reference):
    content = b"POSTGRES_PASSWORD=%b\nURL=%bDEBUG=1\n" % (OLD, URL % reference)
    shop.deploy(share_env_file(content))
    value = ContentVersion(Data=NEW)
    rotation = prepare_variable_rotation(
        "shop_key", "POSTGRES_PASSWORD", value, "", shop.env.rights
    )

    shop.call(shop.env.store.update(rotation))

    assert read(shop, "shop_key") == b'POSTGRES_PASSWORD="%b"\nURL=%bDEBUG=1\n' % (NEW, NEW_URL)
    roll_back(shop)
    assert read(shop, "shop_key") == content


def test_new_env_file_with_the_former_url_is_refused(shop):
    shop.deploy(share_env_file(b"POSTGRES_PASSWORD=%b\nURL=%b" % (OLD, OLD_URL)))

    with pytest.raises(InvalidSpec, match="whose new content still has it"):
        rotate(shop, b"POSTGRES_PASSWORD=new\nURL=" + OLD_URL)


@pytest.mark.parametrize("is_url_synced", [False, True])
def test_password_from_vault_reaches_the_url(shop, is_url_synced):
    def put(password, url):
        shop.leader.vault.values[synced.PATH] = {"shop_key": password, "shop_url": url}

    put(OLD.decode(), OLD_URL.decode())
    url = synced.build_spec("shop_url") if is_url_synced else release().Secrets[1]
    shop.deploy(replace(release(), Secrets=[synced.build_spec("shop_key"), url]))

    put(NEW.decode(), NEW_URL.decode())
    shop.wait(synced.INTERVAL_S + 60)

    assert list_running(shop) == [NEW, NEW_URL]


def test_renewal_changes_the_url_too(shop):
    generated = build_spec("shop_key", renew="200s")
    shop.deploy(replace(stack(DB), Secrets=[generated]))
    first, spec = read(shop, "shop_key"), release(url=URL % read(shop, "shop_key"))
    shop.deploy(replace(spec, Secrets=[generated, spec.Secrets[1]]))

    shop.wait(230)

    password, url = list_running(shop)
    assert (password != first, url) == (True, URL % password)


@pytest.mark.slow_cases
@pytest.mark.parametrize("key", [OLD, NEW])
def test_outdated_files_and_a_rollback_of_the_stack_keep_both_secrets(shop, key):
    shop.deploy(release())
    rotate(shop, NEW)
    shop.wait(30)

    assert shop.deploy(release(key, image="v2")) is S.DEPLOYED
    assert list_running(shop) == [NEW, NEW_URL]
    assert shop.roll_back() is S.DEPLOYED
    assert (list_running(shop), shop.images["web"]) == ([NEW, NEW_URL], ["v1"])


def test_edited_file_with_the_former_password_stops_the_deploy(shop):
    shop.deploy(release())
    rotate(shop, NEW)
    shop.wait(30)

    [hazard] = list_blocking(shop, release(NEW, EDITED_URL))

    assert "shop_web: it has a former password of shop_db in the secret shop_url" in hazard


@pytest.mark.parametrize("url", [OLD_URL, b'{"db_password": "%b"}' % OLD])
def test_deploy_of_only_the_password_stops_at_the_copy(shop, url):
    shop.deploy(release(url=url))

    [hazard] = list_blocking(shop, release(NEW, url))

    assert "shop_web: it has a former password of shop_db in the secret shop_url" in hazard


def test_deploy_of_both_secrets_has_no_remark_and_updates_the_server_first(shop):
    deploy_slow_database(shop, release())
    plan = shop.plan(release(NEW, NEW_URL))

    shop.start(release(NEW, NEW_URL))
    shop.wait(40)

    assert [r for r in (*plan.Hazards, *plan.Notes) if r.Kind == "credential"] == []
    assert list_keys(shop, "web") == [OLD_URL]
    assert (shop.settle(), list_running(shop)) == (S.DEPLOYED, [NEW, NEW_URL])


def test_failed_deploy_returns_to_both_former_secrets(shop):
    shop.deploy(release())

    assert shop.deploy(release(NEW, NEW_URL, image=BROKEN)) is S.ROLLED_BACK
    assert list_running(shop) == [OLD, OLD_URL]


def test_declaration_has_no_hazard_if_a_client_has_the_password_in_a_file(shop):
    spec = release(url=b'{"db_password": "%b"}' % OLD)
    undeclared = with_container(database("", secrets=("shop_key",)), Env=FROM_FILE)
    shop.deploy(replace(spec, Services=[undeclared, spec.Services[1]]))

    assert list_blocking(shop, spec) == []


@pytest.fixture
def teams():
    with closing(Teams()) as cluster:
        cluster.deploy(release())
        yield cluster


def add_client(teams, name, secret_name, data, labels):
    teams.add_secret("root", secret_name, {"Data": data})
    teams.create("root", name, labels, secret(secret_name))


def test_user_changes_the_copies_in_the_stack_and_no_others(teams):
    add_client(teams, "blog_web", "blog_url", OLD_URL, {})

    teams.rotate("alice", "shop_key", NEW)

    assert (read(teams), read(teams, "blog_url")) == (NEW_URL, OLD_URL)


def test_copy_in_a_secret_that_the_user_may_only_use_refuses_the_rotation(teams):
    add_client(teams, "shop_worker", "shared", OLD_URL, IN_SHOP)

    with pytest.raises(InvalidSpec, match=r"shop_worker has .* rights"):
        teams.rotate("alice", "shop_key", NEW)


@pytest.mark.parametrize("data", [OLD_URL, b"unrelated"])
def test_refusal_does_not_depend_on_a_secret_that_the_user_may_not_use(teams, data):
    add_client(teams, "shop_worker", "private", data, IN_SHOP)

    with refused(r"cannot look for the password of shop_db in service shop_worker, which has a "):
        teams.rotate("alice", "shop_key", NEW)


def test_plan_does_not_search_a_secret_outside_the_scope(teams):
    add_client(teams, "shop_worker", "private", OLD_URL, IN_SHOP)

    assert list_blocking(teams, release(NEW, NEW_URL)) == []

"""A database's data remembers its passwords, so that a former one returns only on request."""

from contextlib import closing
from functools import partial

import pytest
from msgspec.structs import replace

from manager.orchestrator.claims.core import passwords
from manager.secrets.generate.core.settings import DRIVER
from manager.secrets.kinds import SECRET
from manager.secrets.operations import create_object, remove_object, update_secret_or_config
from manager.secrets.rollback import roll_back_secret_or_config
from manager.services.create import create_service
from manager.services.remove import remove_service
from manager.services.revisions import roll_back_to_revision
from manager.services.update import roll_back_service
from manager.state.queries.secret_versions import get_original_name, list_older_versions
from skep.api.access.principal import SYSTEM
from skep.api.compatibility import CompatibilityLevel
from skep.api.errors import Conflict, PermissionDenied
from skep.api.labels.table.databases import MEMBER_PROGRAM
from skep.api.labels.table.secrets import ROTATE
from skep.api.types.deploys.stacks import DeployState, StackDefaults
from skep.api.types.objects import Driver
from skep.api.types.secrets import FileTarget, SecretReference, SecretSpec
from skep.api.types.services import UpdateConfig
from tests.stateful.specs import replicas, with_container
from tests.unit.manager.access.admission.harness import Teams
from tests.unit.manager.data.groups import Groups, group
from tests.unit.manager.data.restores.world import Restores
from tests.unit.manager.orchestrator.claims.world import app, volume
from tests.unit.manager.stacks.databases import FOLDER, database, list_keys, release, rotate
from tests.unit.manager.stacks.harness import BROKEN, stack


def remove_stack(shop, env=None):
    for service in shop.services:
        shop.call(remove_service(env or shop.env, service.id))
    for secret in [*shop.view.secrets]:
        if secret.spec.Name == "shop_key":
            shop.call(remove_object(shop.env, SECRET, secret.id))
    shop.wait(30)


def with_password(password, spec=None):
    return with_container(spec or database(), Env=[f"POSTGRES_PASSWORD={password}"])


def test_rotated_password_does_not_return_after_the_stacks_removal(shop):
    shop.deploy(release(b"leaked"))
    rotate(shop, b"new")
    shop.wait(60)

    remove_stack(shop)

    [hazard] = shop.plan(release(b"leaked")).Hazards
    assert hazard.Name.startswith("credential:db:")
    assert "POSTGRES_PASSWORD in the kept data of rows" in hazard.Message
    assert shop.plan(release(b"new")).Hazards == []


def test_accepted_password_becomes_the_present_one(shop):
    shop.deploy(stack(with_password("first")))
    remove_stack(shop)
    second = stack(with_password("second"))

    assert shop.deploy(second, Accept=shop.list_stops(second)) is DeployState.DEPLOYED

    assert shop.list_stops(stack(with_password("second"), app("web"))) == []
    remove_stack(shop)
    assert (shop.list_stops(second), len(shop.list_stops(stack(with_password("first"))))) == ([], 1)


@pytest.mark.parametrize(
    ("before", "after", "count"),
    [
        (with_password("a"), with_password("a"), 0),
        (with_password("a"), replace(with_password("a"), Name="shop_pg"), 0),
        (with_password("a"), replace(with_password("b"), Name="shop_pg"), 1),
        (with_password("a"), with_password("b", database(mount=volume("empty", FOLDER))), 0),
        (with_password("a", database("")), with_password("a"), 1),
        (with_password("a", database("")), with_password("a", database("")), 0),
    ],
)
def test_only_a_password_that_the_kept_data_may_lack_stops(shop, before, after, count):
    shop.deploy(stack(before))

    remove_stack(shop)

    assert len(shop.list_stops(stack(after))) == count


@pytest.mark.parametrize(
    ("level", "is_blocking"), [(CompatibilityLevel.V0_5, False), (CompatibilityLevel.V0_6, True)]
)
def test_level_decides_whether_older_defaults_only_warn(shop, level, is_blocking):
    shop.set_level(level)
    shop.deploy(release(b"first"))
    remove_stack(shop)

    [hazard] = shop.plan(release(b"second"), Defaults=StackDefaults.V0_5).Hazards

    assert (hazard.Kind, bool(hazard.Name)) == ("credential", is_blocking)


def test_removal_by_a_scopes_deployer_records_the_password():
    teams = Teams()
    try:
        teams.deploy(release(b"first"))

        remove_stack(teams, teams.env_of("alice"))

        assert len(teams.list_stops(release(b"second"))) == 1
    finally:
        teams.close()


def test_replication_group_has_one_hazard_for_all_members():
    def members(password):
        spec = group({"skep.database": "postgres"}, image="postgres:17")
        variables = ["PGDATA=/data", f"POSTGRES_PASSWORD={password}"]
        return stack(with_container(spec, Command=[MEMBER_PROGRAM], Env=variables))

    world = Groups()
    try:
        world.deploy(members("first"))

        remove_stack(world)

        assert [len(world.list_stops(members(word))) for word in ("first", "second")] == [0, 1]
    finally:
        world.close()


def test_generated_password_does_not_stop(shop):
    secret = SecretSpec(Name="shop_key", Driver=Driver(Name=DRIVER))
    generated = replace(release(b"unused"), Secrets=[secret])
    assert shop.deploy(generated) is DeployState.DEPLOYED

    remove_stack(shop)

    assert shop.plan(generated).Hazards == []


@pytest.fixture
def rotated(shop):
    shop.deploy(release(b"leaked"))
    rotate(shop, b"new")
    shop.wait(60)
    return shop


def with_secret(spec, secret):
    target = FileTarget(Name="shop_key")
    reference = SecretReference(
        SecretID=secret.id, SecretName=get_original_name(secret), File=target
    )
    return with_container(spec, Secrets=[reference])


def create_secret(shop, data):
    shop.call(create_object(shop.env, SECRET, SecretSpec(Name="other", Data=data)))
    return shop.view.secrets.find(name="other")


def update_to_another_secret(shop):
    shop.update("db", with_secret(shop.get("db").spec, create_secret(shop, b"leaked\n")))


def update_to_the_older_version(shop):
    [older] = list_older_versions(shop.view.secrets, "shop_key")
    shop.update("db", with_secret(shop.get("db").spec, older))


def update_to_a_variable(shop):
    shop.update("db", with_password("leaked", shop.get("db").spec))


def update_the_secret_as_docker_stack_deploy(shop):
    secret = shop.view.secrets.find(name="shop_key")
    spec = replace(secret.spec, Data=b"leaked", Labels=secret.spec.Labels | {ROTATE.name: "auto"})
    version = secret.meta.version_index
    shop.call(update_secret_or_config(shop.env, SECRET, secret.id, version, spec, SYSTEM))


def rotate_back(shop):
    rotate(shop, b"leaked")


def remove_and_create(shop):
    remove_stack(shop)
    shop.call(create_service(shop.env, with_password("leaked")))


def roll_back_database(shop):
    db = shop.get("db")
    return shop.call(roll_back_service(shop.env, db.id, db.meta.version_index))


WAYS_BACK = [
    update_to_another_secret,
    update_to_the_older_version,
    update_to_a_variable,
    update_the_secret_as_docker_stack_deploy,
    rotate_back,
    remove_and_create,
]


@pytest.mark.parametrize("go_back", WAYS_BACK)
def test_command_without_a_plan_is_refused_a_former_password(rotated, go_back):
    with pytest.raises(Conflict, match="POSTGRES_PASSWORD is a former password"):
        go_back(rotated)


@pytest.mark.parametrize("go_back", WAYS_BACK)
def test_older_level_lets_a_former_password_return(shop, go_back):
    shop.set_level(CompatibilityLevel.V0_5)
    shop.deploy(release(b"leaked"))
    rotate(shop, b"new")
    shop.wait(60)

    go_back(shop)


@pytest.mark.parametrize("password", ["new", "third"])
def test_update_may_bring_the_present_password_or_a_new_one(rotated, password):
    rotated.update("db", with_password(password, rotated.get("db").spec))


def test_service_returns_to_a_revisions_password_only_on_request(shop):
    shop.deploy(stack(with_password("first")))
    shop.deploy(release(b"second"))
    roll_back = partial(roll_back_to_revision, shop.env, "shop_db", 1, SYSTEM)

    with pytest.raises(Conflict, match="former password"):
        roll_back_database(shop)
    with pytest.raises(Conflict, match="former password"):
        shop.call(roll_back())
    shop.call(roll_back(restores_secrets=True))


def test_rollback_of_a_stopped_database_keeps_the_password_of_its_clients(shop):
    shop.deploy(release(b"leaked"))
    shop.update("db", replace(shop.get("db").spec, Mode=replicas(0)))
    shop.wait(30)
    rotate(shop, b"new")
    shop.wait(60)

    assert "secret shop_key was not rolled back" in roll_back_database(shop).Warnings[0]


def test_update_that_has_not_succeeded_can_be_rolled_back(shop):
    shop.deploy(stack(with_password("first")))
    spec = with_password("second", shop.get("db").spec)
    shop.update("db", replace(spec, UpdateConfig=UpdateConfig(Monitor=600 * 10**9)))
    shop.wait(60)
    assert shop.get("db").update_status.State == "updating"

    roll_back_database(shop)


def test_plan_stops_at_a_former_password_from_any_source(rotated):
    moved = stack(with_password("leaked"), app("web"))

    assert len(rotated.list_stops(moved)) == 1
    assert rotated.list_stops(moved, RestoreSecrets=True) == []
    assert rotated.list_stops(stack(with_password("third"), app("web"))) == []


def test_renamed_secret_with_a_former_password_has_one_hazard(rotated):
    db = with_container(
        database(secrets=("shop_other",)), Env=["POSTGRES_PASSWORD_FILE=/run/secrets/shop_other"]
    )
    renamed = replace(
        stack(db, app("web")), Secrets=[SecretSpec(Name="shop_other", Data=b"leaked")]
    )

    assert len(rotated.list_stops(renamed)) == 1


def test_variable_with_a_former_password_has_one_hazard(shop):
    shop.deploy(stack(with_password("leaked-0123")))
    shop.deploy(stack(with_password("new-0123")))

    assert len(shop.list_stops(stack(with_password("leaked-0123")))) == 1


def test_former_password_is_known_after_the_secrets_history_is_gone(rotated):
    remove_stack(rotated)
    for secret in [*rotated.view.secrets]:
        rotated.call(remove_object(rotated.env, SECRET, secret.id))
    assert rotated.deploy(release(b"new")) is DeployState.DEPLOYED

    [hazard] = [hazard for hazard in rotated.plan(release(b"leaked")).Hazards if hazard.Name]

    assert "is a former password" in hazard.Message


def test_stacks_rollback_stops_at_a_former_password(shop):
    shop.deploy(stack(with_password("leaked")))
    shop.deploy(release(b"new"))

    def list_messages(**options):
        return [h.Message for h in shop.plan_rollback(Revision=1, **options).Hazards if h.Name]

    assert any("is a former password" in message for message in list_messages())
    assert list_messages(RestoreSecrets=True) == []


def test_password_that_was_restored_on_request_is_the_present_one(rotated):
    rotated.call(roll_back_secret_or_config(rotated.env, SECRET, "shop_key", 0, SYSTEM))
    rotated.wait(60)
    assert list_keys(rotated, "db") == [b"leaked"]

    assert rotated.list_stops(stack(with_password("leaked"))) == []
    rotate(rotated, b"new")


def test_failed_deploy_replaces_no_password(shop):
    shop.deploy(release(b"first"))

    assert shop.deploy(release(b"second", Image=BROKEN)) is DeployState.ROLLED_BACK

    assert shop.list_stops(release(b"first")) == shop.list_stops(release(b"second")) == []


def test_hotfix_may_return_to_the_password_from_before_the_deploy(shop):
    shop.deploy(release(b"first"))
    for agent in shop.agents.values():
        agent.start_times_s["slow"] = 120
    shop.start(release(b"second", Image="slow"))
    shop.wait(40)
    assert list_keys(shop, "db") == [b"second"]

    assert shop.list_stops(release(b"first"), Replace=True) == []


def test_first_password_outlasts_many_rotations(shop, monkeypatch):
    monkeypatch.setattr(passwords, "MAX_DIGESTS", 3)
    shop.deploy(release(b"leaked"))

    for number in range(4):
        rotate(shop, b"new-%d" % number)
        shop.wait(60)

    with pytest.raises(Conflict, match="former password"):
        rotate(shop, b"leaked")


def test_restore_of_older_data_keeps_the_present_password_and_the_former_ones():
    with closing(Restores()) as world:
        db = database(mount=volume("shop_pg", FOLDER))
        world.back_up("shop_pg")
        world.run(with_password("leaked", db))
        world.update("db", with_password("new", world.get("db").spec))
        world.wait(60)

        assert world.restore("shop_pg", Replace=True).phase == "completed"

        with pytest.raises(Conflict, match="former password"):
            world.update("db", with_password("leaked", world.get("db").spec))


def test_refusal_confirms_no_guess_of_another_scope():
    teams = Teams()
    try:
        teams.deploy(stack(with_password("leaked")))
        teams.deploy(stack(with_password("new")))
        remove_stack(teams)
        guess = with_password("leaked")

        with pytest.raises(PermissionDenied):
            teams.call(create_service(teams.env_of("bob"), guess))
        with pytest.raises(Conflict, match="former password"):
            teams.call(create_service(teams.env_of("alice"), guess))
    finally:
        teams.close()


def test_plan_notes_that_it_does_not_know_the_password_in_kept_data(shop):
    def forget(tx):
        for claim in [*tx.claims]:
            tx.claims.update(replace(claim, password_digests=None))

    def list_notes():
        return [n.Message for n in shop.plan(release(b"first")).Notes if n.Kind == "credential"]

    assert list_notes() == []
    shop.deploy(release(b"first"))
    remove_stack(shop)
    assert list_notes() == []

    shop.call(shop.env.store.update(forget))

    assert ["does not know" in message for message in list_notes()] == [True]
    assert shop.plan(release(b"first")).Hazards == []

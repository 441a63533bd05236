"""A deploy stops before a recipe sets another password in the data of a removed database."""

import pytest
from msgspec.structs import replace

from manager.secrets.generate.core.settings import DRIVER
from manager.secrets.kinds import SECRET
from manager.secrets.operations import remove_object
from manager.services.remove import remove_service
from skep.api.labels.table.databases import MEMBER_PROGRAM
from skep.api.types.deploys.stacks import DeployState, StackDefaults
from skep.api.types.objects import Driver
from skep.api.types.secrets import SecretSpec
from tests.stateful.specs import with_container
from tests.unit.manager.access.admission.harness import Teams
from tests.unit.manager.data.groups import Groups, group
from tests.unit.manager.orchestrator.claims.world import app, volume
from tests.unit.manager.stacks.databases import FOLDER, database, release, rotate
from tests.unit.manager.stacks.harness import stack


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


def test_older_defaults_only_warn(shop):
    shop.deploy(release(b"first"))
    remove_stack(shop)

    [hazard] = shop.plan(release(b"second"), Defaults=StackDefaults.V0_5).Hazards

    assert (hazard.Kind, hazard.Name) == ("credential", "")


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

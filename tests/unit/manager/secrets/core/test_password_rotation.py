"""A rotation says so if a database without a recipe will keep its password."""

import pytest
from msgspec.structs import replace

from manager.secrets.kinds import SECRET
from manager.secrets.rollback import roll_back_secret_or_config
from manager.secrets.rotate import plan_rotation
from skep.api.access.principal import SYSTEM
from skep.api.cluster_errors import InvalidSpec
from skep.api.compatibility import CompatibilityLevel
from skep.api.types.deploys.stacks import StackDefaults
from tests.unit.manager.secrets import copies
from tests.unit.manager.stacks.databases import release, rotate


def lose_recipe(shop):
    spec = shop.get("db").spec
    labels = {key: value for key, value in spec.Labels.items() if key != "skep.database"}
    shop.update("db", replace(spec, Labels=labels))
    shop.wait(60)


def plan(shop, key):
    return shop.call(plan_rotation(shop.env, SECRET, "shop_key", key))


@pytest.mark.parametrize("run", [plan, rotate])
def test_database_that_was_never_declared_gets_a_warning(shop, run):
    shop.deploy(release(b"old", kind=""))

    [warning] = run(shop, b"new").Warnings

    assert "shop_db reads POSTGRES_PASSWORD only at its first start" in warning


def test_service_that_is_declared_to_be_no_database_gets_no_warning(shop):
    shop.deploy(release(b"old", kind="none"))

    assert rotate(shop, b"new").Warnings == []


@pytest.mark.parametrize("run", [plan, rotate])
def test_rotation_is_refused_after_the_loss_of_a_recipe(shop, run):
    shop.deploy(release(b"old"))
    lose_recipe(shop)

    with pytest.raises(InvalidSpec, match=r"shop_db has lost .* `skep deploy`"):
        run(shop, b"new")


def test_older_level_only_warns_of_a_lost_recipe(shop):
    shop.set_level(CompatibilityLevel.V0_5)
    shop.deploy(release(b"old"), Defaults=StackDefaults.V0_5)
    lose_recipe(shop)

    [warning] = rotate(shop, b"new").Warnings

    assert "shop_db has lost" in warning


@pytest.fixture
def diverged(shop):
    """Rotate a database's secret at an older level, while its recipe is lost."""
    shop.set_level(CompatibilityLevel.V0_5)
    shop.deploy(copies.release(), Defaults=StackDefaults.V0_5)
    lose_recipe(shop)
    rotate(shop, copies.NEW)
    shop.wait(60)
    shop.set_level(CompatibilityLevel.V0_6)
    return shop


def test_secret_may_return_to_the_password_that_the_lost_recipe_had_set(diverged):
    response = diverged.call(
        roll_back_secret_or_config(diverged.env, SECRET, "shop_key", 0, SYSTEM)
    )

    assert response.Warnings == []


@pytest.mark.parametrize(("level", "count"), [("0.5.0", 1), ("0.6.0", 2)])
def test_hazard_of_a_declaration_gets_another_name_with_another_password(shop, level, count):
    def alone(key, kind="postgres"):
        return replace(spec := release(key, kind), Services=spec.Services[:1])

    shop.set_level(CompatibilityLevel(level))
    shop.deploy(alone(b"old", kind=""), Defaults=StackDefaults.V0_5)
    [before] = shop.list_stops(alone(b"old"))
    rotate(shop, b"new")
    shop.wait(60)

    [after] = shop.list_stops(alone(b"new"))

    assert len({before, after}) == count


def test_returning_recipe_names_the_client_that_it_locks_out(diverged):
    hazards = diverged.plan(copies.release(copies.NEW), Defaults=StackDefaults.V0_6).Hazards

    assert any("former password of shop_db in the secret shop_url" in h.Message for h in hazards)

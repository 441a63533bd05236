"""A plan blocks another major version of a declared database, and says who converts the files."""

from __future__ import annotations

from contextlib import closing

import pytest

from skep.api.compatibility import CompatibilityLevel
from skep.api.types.containers import Mount
from skep.api.types.deploys.stacks import DeployPhase, StackDefaults
from skep.api.types.distribution.image_settings import ImageSettings
from tests.stateful.specs import with_container
from tests.unit.manager.data.major_upgrades.world import DECLARED, Upgrades, members, single
from tests.unit.manager.orchestrator.claims.world import app, volume
from tests.unit.manager.stacks.harness import stack

OLD_PATH = "/var/lib/postgresql/data"


@pytest.fixture
def world():
    with closing(Upgrades()) as world:
        yield world


def plan(world, old, new, **options):
    world.run(old, **{key: value for key, value in options.items() if key == "Defaults"})
    return world.plan(stack(new), **options)


def list_blocking(result):
    return [hazard for hazard in result.Hazards if hazard.Name]


def test_new_version_and_its_new_path_are_one_blocking_hazard(world):
    result = plan(world, single(17), single(18))

    [hazard] = list_blocking(result)
    assert "from PostgreSQL 17 to 18: after a rehearsal" in hazard.Message
    assert (result.Errors, result.Phases[1].Phase) == ([], DeployPhase.DATA)


def test_version_18_at_the_former_path_is_refused_with_the_right_one(world):
    [error] = plan(world, single(17), single(18, OLD_PATH)).Errors

    assert "mount the same volume at /var/lib/postgresql," in error


@pytest.mark.slow
def test_downgrade_is_refused(world):
    assert "which cannot read the files" in plan(world, single(18), single(17)).Errors[0]


@pytest.mark.slow
def test_downgrade_is_possible_after_the_old_data_is_restored(world):
    world.install(single(17))
    world.upgrade(single(18))
    copy = f"shop_rows.replaced-{world.operation.id[:8]}"
    world.keep_unhealthy("postgres:18")
    world.restore("shop_rows", Replace=True, Copy=copy, NoRollback=True)

    assert world.plan(stack(single(17))).Errors == []


@pytest.mark.slow_cases
@pytest.mark.parametrize(
    "new",
    [
        with_container(single(17), Image="postgres:17.6"),
        with_container(single(17), Image="postgres:latest"),
        with_container(single(17), Image="shop/db:18"),
        with_container(single(18), Mounts=[volume("shop_other", "/var/lib/postgresql")]),
    ],
)
def test_same_or_unknown_version_or_another_volume_is_no_upgrade(world, new):
    assert "major version" not in str(plan(world, single(17), new))


@pytest.mark.slow
def test_version_in_the_image_beats_its_tag(world):
    image = ImageSettings(Env=("PG_MAJOR=18", "PGDATA=/var/lib/postgresql/18/docker"))
    new = with_container(single(18), Image="postgres:latest")

    [hazard] = list_blocking(plan(world, single(17), new, Images={"shop_db": image}))

    assert "from PostgreSQL 17 to 18" in hazard.Message


@pytest.mark.slow_cases
@pytest.mark.parametrize(
    ("change", "reason"),
    [
        (lambda spec: with_container(spec, Command=["/wrapper.sh"]), "command or entrypoint"),
        (
            lambda spec: with_container(
                spec, Mounts=[Mount(Type="bind", Source="/srv/db", Target="/var/lib/postgresql")]
            ),
            "not in a named volume",
        ),
        (
            lambda spec: with_container(
                spec,
                Image=spec.TaskTemplate.ContainerSpec.Image.replace("postgres:", "timescaledb:pg"),
            ),
            "TimescaleDB",
        ),
    ],
)
def test_hazard_says_why_the_user_must_convert_the_files(world, change, reason):
    result = plan(world, change(single(17)), change(single(18)))

    assert any(reason in hazard.Message for hazard in list_blocking(result))
    assert DeployPhase.DATA not in [phase.Phase for phase in result.Phases]


@pytest.mark.slow_cases
@pytest.mark.parametrize(
    ("old", "new", "other"),
    [
        (single(17), with_container(single(18), Env=["POSTGRES_PASSWORD=new"]), "password"),
        (app("db", volume("shop_rows", OLD_PATH), image="postgres:17"), single(18), "label"),
        (with_container(single(17, "/data"), Env=["PGDATA=/data"]), members(18), "failover"),
    ],
)
def test_change_that_a_rollback_must_undo_needs_its_own_deploy(world, old, new, other):
    [error] = plan(world, old, new).Errors

    assert other in error
    assert error.endswith("use two deploys")


@pytest.mark.slow
def test_upgrade_needs_the_old_server(world):
    world.lose(world.run(single(17)))

    assert "needs one healthy task" in str(world.plan(stack(single(18))).Errors)


@pytest.mark.slow_cases
@pytest.mark.parametrize(
    ("kind", "old", "new", "advice"),
    [
        ("mysql", "mysql:8.0", "mysql:8.4", "checkForServerUpgrade"),
        ("mariadb", "mariadb:10.11", "mariadb:11", "MARIADB_AUTO_UPGRADE"),
        ("mongodb", "mongo:7", "mongo:8", "featureCompatibilityVersion"),
        ("redis", "redis:7", "redis:8", "release notes"),
    ],
)
def test_other_databases_get_their_makers_advice(world, kind, old, new, advice):
    def database(image):
        labels = {"skep.database": kind, "skep.database.path": "/data"}
        return app("db", volume("shop_rows"), image=image, labels=labels)

    [hazard] = list_blocking(plan(world, database(old), database(new)))

    assert advice in hazard.Remedy


@pytest.mark.slow
def test_older_defaults_only_name_the_change(world):
    new = app("db", volume("shop_rows", OLD_PATH), image="postgres:16", labels=DECLARED)

    result = plan(world, single(17), new, Defaults=StackDefaults.V0_5)

    assert (result.Errors, list_blocking(result)) == ([], [])
    assert "from PostgreSQL 17 to 16" in result.Hazards[0].Message


@pytest.mark.parametrize("level", [CompatibilityLevel.V0_5, CompatibilityLevel.V0_6])
def test_upgrade_with_older_defaults_names_the_flag_that_converts_the_files(world, level):
    world.set_level(level)

    result = plan(world, single(17), single(18), Defaults=StackDefaults.V0_5)

    [hazard] = (hazard for hazard in result.Hazards if "major version" in hazard.Message)
    assert "deploy with `--defaults 0.6.0`, which converts them" in hazard.Remedy

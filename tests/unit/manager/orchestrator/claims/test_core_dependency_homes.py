"""The first home of a service's data, beside the data of the services that it depends on."""

from msgspec.structs import replace

from tests.unit.manager.orchestrator.claims.world import app, list_running_nodes, volume
from tests.unit.manager.orchestrator.core.world import job
from tests.unit.manager.stacks.harness import stack

DB = app("db", volume("pg"), image="db:1")


def after(dependency, spec):
    return replace(spec, Labels={**spec.Labels, "skep.depends_on": dependency})


def test_uploads_get_the_home_of_the_database_behind_the_migration(shop) -> None:
    migrate = after("db", app("migrate", mode=job(1, 1)))
    web = after("migrate:complete", app("web", volume("uploads")))

    shop.deploy(stack(DB, migrate, web))

    assert list_running_nodes(shop, "web") == list_running_nodes(shop, "db") != []


def test_constraint_outranks_the_home_of_a_dependency(shop) -> None:
    shop.deploy(stack(DB))
    (home,) = list_running_nodes(shop, "db")

    shop.deploy(stack(DB, after("db", app("web", volume("uploads"), on=f"!=host-{home}"))))

    assert list_running_nodes(shop, "web") not in ([], [home])


def test_replica_of_a_database_gets_another_home(shop) -> None:
    shop.deploy(stack(DB, after("db", app("standby", volume("copy"), image="db:1"))))

    assert len({*list_running_nodes(shop, "db"), *list_running_nodes(shop, "standby")}) == 2

"""A renamed service hands its data and its addresses to its successor."""

from __future__ import annotations

from contextlib import closing

import pytest
from msgspec.structs import replace

from manager.services.remove import remove_service
from skep.api.types.cluster_networks import PortConfig
from skep.api.types.deploys.stacks import DeployState, StackSpec
from skep.api.types.services import UpdateConfig
from tests.unit.manager.access.admission.harness import Teams
from tests.unit.manager.orchestrator.claims.world import app, volume
from tests.unit.manager.orchestrator.core.world import GLOBAL, job
from tests.unit.manager.stacks.harness import BROKEN, CANARY, service, stack

PORT = PortConfig(PublishedPort=8080, TargetPort=80)
HOST = {"skep.http.port": "80", "skep.http.host": "shop.example.com"}
GUARDED = HOST | {"skep.http.allowed-addresses": "10.0.0.0/8"}
PATH = "/var/lib/postgresql/data"
SERVERS = {
    "port": {"port": PORT, "update": UpdateConfig(FailureAction="rollback")},
    "host": {"labels": GUARDED | CANARY, "networks": ("front",)},
    "global": {"port": PORT, "labels": HOST, "mode": GLOBAL},
}


def describe_addresses(shop, name):
    assert [*shop.images] == [name]
    return shop.get(name).endpoint.Ports, shop.get(name).spec.Labels, shop.images[name]


@pytest.mark.slow_cases
@pytest.mark.parametrize("options", SERVERS.values(), ids=SERVERS)
def test_addresses_follow_a_rename_its_failure_and_its_rollback(shop, options) -> None:
    shop.deploy(stack(service("web", **options)))
    addresses, renamed = describe_addresses(shop, "web"), stack(service("site", **options))
    assert "deploy with --prune" in shop.plan(renamed).Errors[0]
    assert [hazard.Kind for hazard in shop.plan(renamed, Prune=True).Hazards] == ["downtime"]

    result = shop.deploy(stack(service("site", BROKEN, **options)), Prune=True)
    assert (result, describe_addresses(shop, "web")) == (DeployState.ROLLED_BACK, addresses)
    result = shop.deploy(renamed, Prune=True)
    assert (result, describe_addresses(shop, "site")) == (DeployState.DEPLOYED, addresses)
    result = shop.roll_back()
    assert (result, describe_addresses(shop, "web")) == (DeployState.DEPLOYED, addresses)


def test_guard_that_the_successor_lacks_is_named(shop) -> None:
    shop.deploy(stack(service("web", labels=GUARDED)))

    hazard = shop.plan(stack(service("site", labels=HOST)), Prune=True).Hazards[0]

    assert (hazard.Kind, hazard.Object) == ("access", "service shop_site")


def test_each_service_stops_only_in_the_phase_of_its_successor(shop) -> None:
    shop.deploy(stack(app("db", volume("pg")), service("web", port=PORT)))
    renamed = stack(
        app("pg", volume("pg")),
        service("migrate", mode=job(1, 1), labels={"skep.depends_on": "pg"}),
        service("site", port=PORT, labels={"skep.depends_on": "migrate:complete"}),
    )

    plan = shop.plan(renamed, Prune=True)

    assert [phase.Services for phase in plan.Phases[1:]] == [
        ["shop_db", "shop_pg"],
        ["shop_migrate"],
        ["shop_site", "shop_web"],
    ]
    assert [(h.Kind, h.Object, h.Name) for h in plan.Hazards] == [
        ("downtime", "service shop_db", ""),
        ("downtime", "service shop_web", ""),
    ]


def test_renamed_project_is_told_which_stack_has_its_database(shop) -> None:
    shop.deploy(stack(app("db", volume("shop_pg", PATH)), service("web", port=PORT)))
    database = replace(app("db", volume("store_pg", PATH)), Name="store_db")
    site = replace(service("web", port=PORT), Name="store_web")

    refused = shop.plan(StackSpec(Name="store", Services=[database, site]))
    copy = shop.plan(StackSpec(Name="store", Services=[database]))
    for old in shop.services:
        shop.call(remove_service(shop.env, old.id))
    (hazard,) = shop.plan(StackSpec(Name="store", Services=[database])).Hazards

    assert refused.Errors[-1].endswith("if the project was renamed, deploy it as shop")
    assert (copy.Hazards, hazard.Message in [note.Message for note in copy.Notes]) == ([], True)
    assert (hazard.Name, hazard.Remedy) == ("", "if the project was renamed, deploy it as shop")


@pytest.mark.parametrize(("image", "is_named"), [("v1:next", True), ("wiki", False)])
def test_project_with_other_programs_is_not_taken_for_a_renamed_one(shop, image, is_named) -> None:
    shop.deploy(stack(app("db", volume("shop_pg", PATH)), service("web")))
    database = replace(app("db", volume("store_pg", PATH)), Name="store_db")
    site = replace(service("web", image), Name="store_web")

    notes = shop.plan(StackSpec(Name="store", Services=[database, site])).Notes

    assert ("project" in [note.Kind for note in notes]) == is_named


@pytest.mark.parametrize(("name", "is_named"), [("cart", True), ("blog", False)])
def test_new_stack_learns_only_of_databases_in_its_own_scope(name, is_named) -> None:
    with closing(Teams()) as teams:
        teams.deploy(stack(app("db", volume("shop_pg", PATH))))
        database = replace(app("db", volume(f"{name}_pg", PATH)), Name=f"{name}_db")

        plan = teams.plan(StackSpec(Name=name, Services=[database]))

    assert (plan.Errors, "shop_pg" in repr(plan)) == ([], is_named)

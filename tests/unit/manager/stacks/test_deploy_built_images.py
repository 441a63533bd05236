"""Guesses about built images, whose names say nothing about their programs."""

import pytest

from manager.orchestrator.core.overlap import starts_first_by_default
from skep.api.compatibility import CompatibilityLevel
from skep.api.types.cluster_networks import PortConfig
from skep.api.types.deploys.stacks import DeployState, StackDefaults
from skep.api.types.services import ReplicatedJob, ServiceMode
from tests.unit.manager.stacks.built import built, volume
from tests.unit.manager.stacks.harness import CANARY, service, stack

MEDIA = volume("shop_media", "/media")


def release(web, worker, source=None, labels=None):
    labels = {"skep.depends_on": "db", **(labels or {})}
    port = PortConfig(TargetPort=80, PublishedPort=8080)
    return stack(
        service("db"),
        built("web", web, MEDIA, source=source, labels=labels, port=port),
        built("worker", worker, MEDIA, source=source),
    )


@pytest.mark.parametrize(
    ("worker", "source", "expected"),
    [(1, "unknown", True), (2, "same", True), (2, None, False), (2, "unknown", False)],
)
def test_web_starts_first_beside_a_worker_of_its_digest_or_source(shop, worker, source, expected):
    shop.deploy(release(1, worker, source), Defaults=StackDefaults.V0_5)

    assert starts_first_by_default(shop.view, shop.get("web")) is expected


@pytest.mark.parametrize(
    ("defaults", "needs", "expected"),
    [("0.5.0", "db", True), ("0.5.0", "", False), ("0.4.0", "db", False)],
)
def test_web_may_depend_on_its_database_through_the_migration(shop, defaults, needs, expected):
    mode = ServiceMode(ReplicatedJob=ReplicatedJob())
    migrate = service("migrate", "app:1", mode, labels={"skep.depends_on": needs} if needs else {})
    services = release(1, 1, labels={"skep.depends_on": "migrate:complete"}).Services

    shop.deploy(stack(migrate, *services), Defaults=StackDefaults(defaults))

    assert starts_first_by_default(shop.view, shop.get("web")) is expected


def test_canary_runs_while_the_worker_has_the_old_digest(shop):
    shop.deploy(release(1, 1, labels=CANARY), Defaults=StackDefaults.V0_5)

    assert shop.plan(release(2, 2, labels=CANARY)).Hazards == []
    assert shop.deploy(release(2, 1, labels=CANARY)) is DeployState.PAUSED
    assert starts_first_by_default(shop.view, shop.get("web"))


def test_web_stops_first_once_the_worker_has_its_own_build(shop):
    shop.deploy(release(1, 1), Defaults=StackDefaults.V0_5)

    shop.deploy(release(2, 3))

    assert not starts_first_by_default(shop.view, shop.get("web"))


@pytest.mark.parametrize(
    ("target", "second", "labels"),
    [("/pgdata", 2, {"skep.built-database": "postgres"}), ("/var/lib/postgresql/data", 1, {})],
)
def test_second_server_of_a_built_database_is_refused(shop, target, second, labels):
    rows = volume("shop_rows", target)
    servers = built("a", 1, rows, labels=labels), built("b", second, rows, labels=labels)

    plan = shop.plan(stack(*servers), Defaults=StackDefaults.V0_5)

    assert "it would write to the volume shop_rows beside" in plan.Errors[0]


def test_web_stops_first_beside_a_worker_of_its_digest_at_an_older_level(shop):
    shop.set_level(CompatibilityLevel.V0_4)
    shop.deploy(release(1, 1))
    assert not starts_first_by_default(shop.view, shop.get("web"))

    shop.set_level(CompatibilityLevel.V0_5)

    assert starts_first_by_default(shop.view, shop.get("web"))

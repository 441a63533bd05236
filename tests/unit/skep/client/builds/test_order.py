"""Builds that use each other's images."""

import pytest

from skep.api.errors import SkepError
from skep.api.types.deploys.stack_builds import DeployedBuild, PlannedBuild
from skep.client.builds.order import order_builds
from skep.client.builds.outdated import compute_inputs, select_outdated
from skep.client.builds.plan import group_services
from tests.unit.skep.client.compose.conftest import Folder

DIGEST = f"sha256:{'a' * 64}"
PAIR = "app: {build: app}, base: {build: base}"
HELPER = "app: {build: app}, base: {build: base, profiles: [build]}"


@pytest.fixture
def order(tmp_path):
    def order(services=PAIR, app="FROM shop-base", base="FROM busybox", in_registry=""):
        folder = Folder(tmp_path)
        folder.write("app/Dockerfile", app)
        folder.write("base/Dockerfile", base)
        loaded = folder.load(f"name: shop\nservices: {{{services}}}")
        active = {name: b.definition for name, b in loaded.builds.items() if b.is_active}
        spare = {name: b for name, b in loaded.builds.items() if not b.is_active}
        groups = group_services(loaded.spec.Services, active)
        return order_builds(groups, spare, lambda _: in_registry)

    return order


def select(sources, *current, has_bases=True):
    image = DeployedBuild(Digest=DIGEST, Label="", Platforms=[], IsCurrent=True, IsAvailable=True)
    deployed = dict.fromkeys(current, image)
    plan = PlannedBuild(Source="", Platforms=[], Deployed=deployed, HasBases=has_bases)
    return select_outdated(sources, [plan] * len(sources))[0]


@pytest.mark.parametrize("services", [PAIR, HELPER])
def test_base_is_built_first_and_counts_among_the_inputs(order, services):
    before, after = order(services), order(services, base="FROM alpine")

    assert [build.name for build in select(before)] == ["shop-base", "shop-app"]
    assert compute_inputs(before)[1] != compute_inputs(after)[1]
    assert select(before, "shop_app", "shop_base") == []


def test_current_base_is_reused_and_a_rebuilt_base_rebuilds_its_users(order):
    assert select(order(), "shop_base")[0].reuse == f"shop-base@{DIGEST}"
    assert select(order(), "shop_app")[1].reason == "its base shop-base is built"


def test_base_from_a_registry_is_pinned_and_not_built(order):
    [build] = select(order(HELPER, in_registry=f"example.com/base@{DIGEST}"))

    assert build.to_start({}).Images == {
        "docker.io/library/shop-base:latest": f"example.com/base@{DIGEST}"
    }


def test_older_leader_is_refused_instead_of_using_a_stale_base(order):
    with pytest.raises(SkepError, match=r"needs Skep 0\.5\.0"):
        select(order(), has_bases=False)


def test_cycle_is_named(order):
    with pytest.raises(SkepError, match="shop-app -> shop-base -> shop-app"):
        order(base="FROM shop-app")


def test_ambiguous_base_is_refused(order):
    with pytest.raises(SkepError, match="several different builds"):
        order(PAIR + ", other: {image: shop-base, build: {dockerfile_inline: FROM alpine}}")


def test_build_may_extend_the_foreign_image_of_its_own_name(order):
    [build] = select(order("app: {build: app, image: nginx}", app="FROM nginx"))

    assert build.to_start({}).Images == {}


@pytest.mark.parametrize(
    ("dockerfile", "expected"),
    [
        ("FROM postgres:17\nCOPY init.sql /", "postgres"),
        ('FROM redis\nENTRYPOINT ["/wrap"]\nCMD ["redis-server", "/conf"]', "redis"),
        ('FROM postgres\nCMD ["/backup.sh"]', ""),
        ('FROM postgres\nENTRYPOINT ["pg_dump"]\nCMD ["--help"]', ""),
        ("FROM python\nCOPY --from=postgres /usr/bin/psql /", ""),
    ],
)
def test_database_is_recognized_through_its_bases(order, dockerfile, expected):
    assert [group.database for group in order(base=dockerfile)] == [expected] * 2

"""The release that a stack runs: its commits, and the reasons against its promotion."""

import pytest

from manager.images.core.inventory import ImageInventory
from manager.promotion.core.release import describe_release
from manager.services.update import update_service
from skep.api.errors import InvalidArgument
from tests.stateful.specs import with_container
from tests.unit.manager.orchestrator.core.world import replicas
from tests.unit.manager.stacks.harness import BROKEN, CANARY, service, stack


def describe(shop):
    return describe_release(shop.view, ImageInventory(), "shop", shop.env.store.now_ns())


def test_commit_counts_even_if_its_deploy_changes_nothing(shop):
    for commit in "abba":
        shop.deploy(stack(service("web"), service("idle", mode=replicas(0))), Commit=commit)

    release = describe(shop)

    assert (release.Revision, release.Commits, release.Problems) == (1, ["a", "b"], [])


def test_canary_at_its_gate_is_not_promoted(shop):
    for image in ("v1", "v2"):
        shop.deploy(stack(service("web", image, labels=CANARY)))

    assert "revision 2 is still paused" in describe(shop).Problems[0]


def test_failed_deploy_is_a_problem_until_the_next_one(shop):
    for image in ("v1", BROKEN):
        shop.deploy(stack(service("web", image)))
    assert "did not succeed (rolled back)" in describe(shop).Problems[0]

    shop.deploy(stack(service("web")))

    assert describe(shop).Problems == []


def test_service_that_fails_after_its_deploy_is_a_problem(shop):
    shop.deploy(stack(service("web")))

    shop.crash("web")

    assert "shop_web has tasks that are not running" in describe(shop).Problems[0]


def test_image_from_a_service_update_has_no_commit(shop):
    shop.deploy(stack(service("web")), Commit="a")
    web = shop.get("web")
    spec = with_container(web.spec, Image="v2")
    shop.call(update_service(shop.env, web.id, web.meta.version_index, spec))
    assert describe(shop).Problems == ["service shop_web is in the middle of an update"]

    shop.wait(60)

    release = describe(shop)
    assert (release.Images["web"].Image, release.Commits, release.Problems) == ("v2", [], [])


def test_source_must_fit_one_line_of_the_history(shop):
    with pytest.raises(InvalidArgument, match="printable"):
        shop.start(stack(service("web")), PromotedFrom="a\nb")


def test_deploy_without_a_build_vouches_for_no_commit(shop):
    shop.deploy(stack(service("web")), Commit="a")
    shop.deploy(stack(service("web")), Commit="b", KeepsImages=True)
    assert describe(shop).Commits == ["a"]

    shop.deploy(stack(service("web"), service("new")), Commit="c", KeepsImages=True)
    assert describe(shop).Commits == []

    shop.roll_back()
    assert describe(shop).Commits == ["a"]

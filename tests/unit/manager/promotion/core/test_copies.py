"""The node that gives a stack another stack's local image."""

import pytest
from msgspec.structs import replace

from manager.images.core.inventory import ImageInventory
from manager.promotion.core.copies import plan_image_copies
from manager.state.refs import get_cluster
from skep.api.access.unrestricted import UNRESTRICTED
from skep.api.errors import Conflict
from skep.api.types.deploys.promotion import PromotedImage, PromotionRequest
from skep.api.types.distribution.cluster_images import ImageReport, ReportedImage
from skep.api.types.nodes import Platform
from skep.api.types.tasks import Placement
from tests.unit.manager.stacks.built import DIGEST, set_node
from tests.unit.manager.stacks.harness import service, stack

BOTH = ("linux/amd64", "linux/arm64")


def plan(shop, holders, image=f"live-web@{DIGEST}"):
    inventory = ImageInventory()
    for name in shop.agents:
        set_node(shop, name, version=3 if name == "w3" else 4)
    for name, platforms in holders.items():
        held = ReportedImage(
            Repository="docker.io/library/web", Tag="1", Digest=DIGEST, Platforms=platforms
        )
        inventory.apply(name, ImageReport(SessionID="", Added=[held]))
    web = service("web", f"web@{DIGEST}")
    placement = Placement(Platforms=[Platform("amd64", "linux"), Platform("arm64", "linux")])
    shop.deploy(stack(replace(web, TaskTemplate=replace(web.TaskTemplate, Placement=placement))))
    request = PromotionRequest(
        From="shop",
        ClusterID=get_cluster(shop.view.clusters).id,
        Images=[PromotedImage(Service="web", Image=image)],
    )
    return plan_image_copies(shop.view, inventory, UNRESTRICTED, "live", request)


def test_upgraded_node_with_all_platforms_makes_the_copy(shop):
    [copy] = plan(shop, {"w1": BOTH[:1], "w2": BOTH, "w3": BOTH})

    assert [node.id for node in copy.nodes] == ["w2"]


def test_image_that_the_stack_can_use_needs_no_copy(shop):
    assert plan(shop, {"w3": BOTH}, f"web@{DIGEST}") == []


@pytest.mark.parametrize(
    ("holders", "error"), [({"w1": BOTH[:1]}, "all its platforms"), ({"w3": BOTH}, "upgrade one")]
)
def test_image_without_a_fit_node_is_refused(shop, holders, error):
    with pytest.raises(Conflict, match=error):
        plan(shop, holders)


def test_digest_that_the_source_does_not_run_is_refused(shop):
    with pytest.raises(Conflict, match="does not run that image"):
        plan(shop, {"w1": BOTH}, f"live-web@sha256:{'b' * 64}")

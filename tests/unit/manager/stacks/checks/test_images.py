"""A tag that the client could not resolve stops a deploy."""

import pytest

from skep.api.errors import SkepError
from skep.api.types.deploys.stacks import DeployState
from tests.unit.manager.stacks.harness import service, stack

TAG = "registry.example.com/web:1"
LIMITED = {"shop_web": "toomanyrequests: the pull limit is reached"}


def test_unchanged_deploy_stops_until_its_unresolved_tag_is_accepted(shop):
    shop.deploy(stack(service("web", f"{TAG}@sha256:{'a' * 64}")))
    unpinned = stack(service("web", TAG))

    [hazard] = shop.plan(unpinned, UnresolvedTags=LIMITED).Hazards

    assert hazard.Message.endswith("a newer image is not deployed: " + LIMITED["shop_web"])
    assert "--resolve-image changed" in hazard.Remedy
    with pytest.raises(SkepError, match="blocking hazards"):
        shop.start(unpinned, UnresolvedTags=LIMITED)
    assert shop.start(unpinned, UnresolvedTags=LIMITED, Accept=[hazard.Name]).IsUnchanged


def test_denied_tag_is_one_hazard_that_names_the_login(shop):
    new, failures = stack(service("web", TAG)), {"UnresolvedTags": LIMITED}

    [hazard] = shop.plan(new, DeniedServices=["shop_web"], **failures).Hazards

    assert "nodes may run different or older images" in hazard.Message
    assert hazard.Remedy.startswith("run `docker login registry.example.com`")
    assert shop.deploy(new, Accept=[hazard.Name], **failures) is DeployState.DEPLOYED

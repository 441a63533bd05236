"""A deploy that changes a volume's standby copy in a service with canaries."""

import pytest

from skep.api.types.containers import Mount, VolumeOptions
from skep.api.types.deploys.stacks import DeployState
from tests.stateful.specs import with_container
from tests.unit.manager.stacks.harness import CANARY, service, stack


def build_stack(image, labels):
    options = VolumeOptions(Labels={"skep.volume": "shared", **labels})
    mount = Mount(Type="volume", Source="shop_uploads", Target="/data", VolumeOptions=options)
    return stack(with_container(service("web", image, labels=CANARY), Mounts=[mount]))


@pytest.mark.parametrize(
    ("image", "state"), [("v1", DeployState.DEPLOYED), ("v2", DeployState.PAUSED)]
)
def test_new_standby_copy_starts_a_canary_only_with_new_tasks(shop, image, state):
    shop.deploy(build_stack("v1", {}))

    assert shop.deploy(build_stack(image, {"skep.standby": "5s"})) is state

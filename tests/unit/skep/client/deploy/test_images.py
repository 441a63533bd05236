"""The warning about an image whose tag cannot be resolved."""

import pytest

from skep.api.errors import NotFound
from skep.api.types.services import Service
from skep.api.types.stacks import IMAGE_LABEL
from skep.client.deploy.images import ImageLookup, pin_images
from tests.unit.manager.stacks.harness import service, stack

IMAGE = "registry.test/app:1"
PINNED = f"{IMAGE}@sha256:{'a' * 64}"


class ApiWithoutRegistry:
    """A manager that lists services, and fails each lookup of an image."""

    def __init__(self, services):
        self._services = services

    def get(self, path, _type, **_options):
        if path != "/services":
            raise NotFound("no basic auth credentials")
        return self._services


@pytest.mark.parametrize(
    ("deployed", "effect"),
    [
        ([], "nodes may differ"),
        ([(IMAGE, IMAGE)], "nodes may differ"),
        ([("registry.test/app:0", PINNED.replace(":1@", ":0@"))], "nodes may differ"),
        ([(IMAGE, PINNED)], "a newer image with this tag is not deployed"),
    ],
)
def test_warning_names_the_effect_of_an_unresolved_tag(capsys, deployed, effect):
    specs = [service("web", image, labels={IMAGE_LABEL: name}) for name, image in deployed]
    api = ApiWithoutRegistry([Service(ID="1", Spec=spec) for spec in specs])
    wanted = stack(service("web", IMAGE, labels={IMAGE_LABEL: IMAGE}))

    pin_images(api, wanted, "always", ImageLookup(api, {}))

    assert f"gets no new digest, so {effect}: no basic" in capsys.readouterr().err

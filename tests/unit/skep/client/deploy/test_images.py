"""Images whose tags cannot be resolved."""

import pytest

from skep.api.errors import NotFound
from skep.api.labels.table.services import BUILT_FROM
from skep.api.types.deploys.stacks import IMAGE_LABEL
from skep.api.types.services import Service
from skep.client.deploy.images import ImageLookup, pin_images
from tests.unit.manager.stacks.harness import service, stack

IMAGE = "registry.test/app:1"
PINNED = f"{IMAGE}@sha256:{'a' * 64}"
NAMED = {IMAGE_LABEL: IMAGE}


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

    pin_images(wanted, "always", ImageLookup(api, {}), needs_digests=False)

    assert f"gets no new digest, so {effect}: no basic" in capsys.readouterr().err


def test_unresolved_tag_goes_to_the_plan_instead_of_a_warning(capsys):
    wanted = stack(service("web", IMAGE), service("api", PINNED))

    pinned = pin_images(
        wanted, "always", ImageLookup(ApiWithoutRegistry([]), {}), needs_digests=True
    )

    assert pinned.unresolved == {"shop_web": "no basic auth credentials"}
    assert [PINNED in line for line in capsys.readouterr().err.splitlines()] == [True]


@pytest.mark.parametrize("policy", ["changed", "never"])
def test_tag_that_the_policy_skips_is_not_unresolved(policy):
    api = ApiWithoutRegistry([Service(ID="1", Spec=service("web", PINNED, labels=NAMED))])
    wanted = stack(service("web", IMAGE, labels=NAMED))

    assert pin_images(wanted, policy, ImageLookup(api, {}), needs_digests=True).unresolved == {}


@pytest.mark.parametrize(
    ("image", "labels", "is_in_registry"),
    [(PINNED, {}, True), (PINNED, {BUILT_FROM.name: "inputs"}, False), (IMAGE, {}, False)],
)
def test_failed_lookup_builds_nothing_in_place_of_a_registry_image(image, labels, is_in_registry):
    api = ApiWithoutRegistry([Service(ID="1", Spec=service("web", image, labels=NAMED | labels))])
    wanted = stack(service("web", IMAGE, labels=NAMED))

    assert bool(ImageLookup(api, {}).select_in_registry(wanted)) == is_in_registry

"""The nodes' reports of their images, and the meaning of a name."""

import pytest

from manager.images.core.inventory import ImageInventory
from skep.api.errors import InvalidArgument
from skep.api.types.distribution.cluster_images import (
    MAX_REPORTED_IMAGES,
    ImageReport,
    ReportedImage,
)

WEB = "docker.io/library/web"


def image(digest, tag="1", **fields):
    return ReportedImage(Repository=WEB, Tag=tag, Digest=digest, **fields)


def create_inventory(**images_by_node):
    inventory = ImageInventory(lambda node_id: node_id == "manager")
    for node_id, images in images_by_node.items():
        inventory.apply(node_id, ImageReport(SessionID="s", IsComplete=True, Added=images))
    return inventory


def resolve(inventory, name="1", namespaces=None):
    held = inventory.resolve(WEB, name, namespaces)
    return held and held.image.Digest


def test_tag_means_the_image_that_was_tagged_last():
    inventory = create_inventory(a=[image("new", TaggedNs=2)], b=[image("old", TaggedNs=1)])

    assert resolve(inventory) == "new"


def test_worker_cannot_replace_the_image_of_a_manager():
    inventory = create_inventory(manager=[image("built")], a=[image("forged", TaggedNs=2**62)])

    assert resolve(inventory) == "built"


def test_image_from_a_registry_is_no_local_image():
    assert resolve(create_inventory(a=[image("sha256:1", tag="")]), "sha256:1") is None


def test_scope_sees_its_own_name_before_the_shared_name_and_no_other():
    inventory = create_inventory(
        a=[image("shared", TaggedNs=2), image("own", Namespace="shop", IsPrivate=True)]
    )

    found = [resolve(inventory, namespaces=names) for names in (["shop"], ["blog"], None)]

    assert found == ["own", "shared", "shared"]


def test_private_image_of_an_administrator_is_hidden_from_scopes():
    inventory = create_inventory(a=[image("private", IsPrivate=True)])

    assert [resolve(inventory, namespaces=names) for names in (["shop"], None)] == [None, "private"]


def test_change_moves_a_tag_and_a_complete_report_replaces_everything():
    inventory = create_inventory(a=[image("one"), image("other", tag="2")])

    inventory.apply("a", ImageReport(SessionID="s", Added=[image("two")], Removed=[image("one")]))
    assert (resolve(inventory), resolve(inventory, "2")) == ("two", "other")

    inventory.apply("a", ImageReport(SessionID="t", IsComplete=True))
    assert (resolve(inventory), resolve(inventory, "2")) == (None, None)


def test_report_beyond_the_limit_is_refused_and_changes_nothing():
    inventory = create_inventory(a=[image("one")])
    many = [image(str(number), TaggedNs=1) for number in range(MAX_REPORTED_IMAGES)]

    with pytest.raises(InvalidArgument, match="at most"):
        inventory.apply("a", ImageReport(SessionID="s", Added=many))

    assert resolve(inventory) == "one"

"""The leader's verdict on a node's image, the leases, and the merged list of images."""

import pytest

from manager.images.cleanup.core.leases import REMOVAL_S, CopyLeases
from manager.images.cleanup.core.listing import ImageListing, compile_filters
from manager.images.cleanup.core.needs import NeedIndex, index_cluster, judge_need
from manager.images.core.needed import SpecImage
from skep.api.access.image_namespaces import get_namespace
from skep.api.access.scopes import build_implied_scope
from skep.api.filters import Filters, InvalidFilter
from skep.api.types.cluster.assignments import Confinement
from skep.api.types.distribution.image_cleanup import ImageNeed, StoredImage, StoredName
from tests.unit.manager.images.world import REPOSITORY, create, digest, pin, update, web

SHOP = get_namespace([build_implied_scope("shop").Name])


def store(number, *tags, namespace="", is_automatic=True):
    """Return an image with these tags; the tag "" stands for a digest from a registry."""
    names = (
        StoredName(Namespace=namespace, Repository=REPOSITORY, Tag=tag, Digest=digest(number))
        for tag in tags
    )
    return StoredImage(
        ID=digest(number), Digests=(digest(number),), Names=tuple(names), IsAutomatic=is_automatic
    )


def index(cluster, *images):
    return NeedIndex(cluster.view, [SpecImage(i, "shop", Confinement.STACK, "web") for i in images])


@pytest.mark.parametrize(
    ("named", "image", "is_surplus", "expected"),
    [
        (pin(2), store(1, "", "1"), False, ImageNeed.NONE),
        (pin(1), store(1, ""), False, ImageNeed.SPARE),
        (pin(1), store(1, "1"), False, ImageNeed.REQUIRED),
        (pin(1), store(1, "1"), True, ImageNeed.SPARE),
        (pin(1), store(1), False, ImageNeed.REQUIRED),
        (f"other@{digest(1)}", store(1, ""), False, ImageNeed.REQUIRED),
        ("web", store(1, "", "latest"), False, ImageNeed.SPARE),
        ("web:1", store(1, "1"), True, ImageNeed.REQUIRED),
        ("web:1", store(1, ""), False, ImageNeed.NONE),
        ("web:1", store(1, "", "1", namespace=SHOP), False, ImageNeed.SPARE),
        ("web:1", store(1, "", "1", namespace="blog"), False, ImageNeed.NONE),
        (digest(1), store(1, ""), True, ImageNeed.REQUIRED),
        (digest(1)[7:19], store(1, ""), True, ImageNeed.REQUIRED),
        ("", store(1, ""), False, ImageNeed.NONE),
    ],
)
def test_image_is_needed_by_digest_tag_or_id(cluster, named, image, is_surplus, expected):
    need = judge_need(image, index(cluster), index(cluster, named), lambda _spec: is_surplus)

    assert need == expected


def test_image_of_the_nodes_own_task_is_never_spare(cluster):
    specs = index(cluster, pin(1))

    assert judge_need(store(1, ""), specs, specs, lambda _spec: True) == ImageNeed.REQUIRED


def test_lookup_waits_for_a_removal_and_then_protects_only_that_copy():
    leases = CopyLeases()
    leases.release("a", ["digest"], now_s=0)

    waits = [leases.lease("a", "digest", now_s) for now_s in (1, REMOVAL_S)]

    assert waits == [REMOVAL_S - 1, 0]
    assert [leases.is_leased(node, "digest", 60) for node in "ab"] == [True, False]
    assert not leases.is_leased("a", "digest", 3600)


@pytest.fixture
def rows(cluster):
    create(cluster, web(1))
    update(cluster, web(2))
    listing = ImageListing(index_cluster(cluster.view))
    listing.add("b", [store(1, ""), store(2, "skep-020202020202"), store(3)])
    listing.add("a", [store(2, "2", "latest", is_automatic=False)])
    return listing.list_rows()


def test_listing_has_one_row_for_a_digest_on_all_nodes(rows):
    assert [(r.Name, r.Source, r.Nodes, r.UserNodes, r.Services, r.Rollbacks) for r in rows] == [
        ("web", "registry", ["b"], [], [], ["web"]),
        ("web:2", "local", ["a", "b"], ["a"], ["web"], []),
        ("", "local", ["b"], [], [], []),
    ]


@pytest.mark.parametrize(
    ("key", "value", "numbers"),
    [
        ("reference", "w*:latest", [2]),
        ("reference", REPOSITORY, [1, 2]),
        ("service", "web", [1, 2]),
        ("source", "registry", [1]),
        ("needed", "false", [3]),
        ("user", "true", [2]),
    ],
)
def test_filter_selects_rows(rows, key, value, numbers):
    matches = compile_filters(Filters({key: [value]}))

    assert [row.Digest for row in rows if matches(row)] == [*map(digest, numbers)]


@pytest.mark.parametrize("key", ["source", "needed", "dangling"])
def test_unknown_filter_or_value_is_refused(key):
    with pytest.raises(InvalidFilter):
        compile_filters(Filters({key: ["maybe"]}))

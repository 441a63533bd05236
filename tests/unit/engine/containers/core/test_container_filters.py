"""The filters of the container listing."""

from __future__ import annotations

import pytest

from engine.containers.core.container_filters import (
    FilterAttributes,
    check_list_filters,
    check_prune_filters,
    matches,
)
from engine.containers.core.container_state import Status
from skep.api.errors import InvalidArgument

WEB = FilterAttributes(
    id="abc123", name="web-1", status=Status.EXITED, exit_code=3, health="none",
    labels={"tier": "front", "env": ""}, images={"sha256:1", "sha256:2"},
    networks={"bridge", "n1"}, volumes={"data", "/srv"}, exposed={"80/tcp", "53/udp"},
    published={"80/tcp"},
)  # fmt: skip


@pytest.mark.parametrize(
    ("key", "values", "fits"),
    [
        ("id", ["abc"], True), ("id", ["^bc"], False), ("id", ["^[a-f0-9]+$"], True),
        ("id", ["bc1"], False), ("id", [""], False), ("exited", ["+3"], True),
        ("is-task", ["false", "0"], True),
        ("name", ["web"], True), ("name", ["/web"], True), ("name", ["^/web-1$"], True),
        ("name", ["^eb"], False), ("name", ["1$"], True), ("name", ["db", "web"], True),
        ("name", ["^(web|db)-[0-9]+$"], True), ("name", ["^/?w.b"], True), ("name", ["x|y"], False),
        ("name", ["(?i)WEB"], True), ("name", ["[", "("], False), ("name", ["[", "b-1"], True),
        ("status", ["exited"], True), ("status", ["running"], False),
        ("exited", ["3"], True), ("exited", ["0"], False),
        ("health", ["none"], True), ("health", ["healthy"], False),
        ("label", ["tier"], True), ("label", ["tier=front", "env"], True),
        ("label", ["tier=front", "x"], False), ("label", ["tier=back"], False),
        ("network", ["n1"], True), ("network", ["n2"], False),
        ("volume", ["/srv"], True), ("volume", ["/sr"], False),
        ("expose", ["53/udp"], True), ("expose", ["53"], False), ("expose", ["79-81/tcp"], True),
        ("publish", ["80"], True), ("publish", ["53/udp"], False),
        ("is-task", ["false"], True), ("is-task", ["true"], False),
        ("isolation", ["default"], True),
    ],
)  # fmt: skip
def test_each_filter_matches_its_attribute(key: str, values: list[str], fits: bool) -> None:
    """Any value of a key may match, but all labels must."""
    assert fits == matches(WEB, {key: values})


@pytest.mark.parametrize(("images", "fits"), [({"sha256:2"}, True), (set(), False)])
def test_ancestor_compares_resolved_images(images: set[str], fits: bool) -> None:
    """A reference to an unknown image matches nothing."""
    assert fits == matches(WEB, {"ancestor": ["x"]}, images)


@pytest.mark.parametrize(
    "filters",
    [{"nosuch": ["1"]}, {"status": ["odd"]}, {"exited": ["x"]}, {"exited": ["9" * 99]},
     {"health": ["odd"]}, {"publish": ["x"]}, {"expose": ["90-80"]}, {"expose": ["70000"]},
     {"is-task": ["maybe"]}],
)  # fmt: skip
def test_invalid_filters_are_refused(filters: dict[str, list[str]]) -> None:
    """An error is better than a plausible but wrong list."""
    with pytest.raises(InvalidArgument):
        check_list_filters(filters)


def test_prune_accepts_only_label_and_until_filters() -> None:
    check_prune_filters({"until": ["1h"], "label": ["a"], "label!": ["b"]})

    with pytest.raises(InvalidArgument):
        check_prune_filters({"name": ["a"]})

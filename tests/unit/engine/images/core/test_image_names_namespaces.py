"""The stored form of the image names of scopes."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from skep.api.access.image_namespaces import (
    CLUSTER_NAMESPACE,
    add_namespace,
    get_namespace,
    is_single_scope,
    split_namespace,
)
from skep.api.errors import InvalidArgument
from skep.api.references import parse_normalized

SCOPE_NAMES = st.frozensets(st.text("aB_.-", min_size=1, max_size=4), min_size=1, max_size=3)
NAMES = st.sampled_from(
    [
        "docker.io/library/web:1",
        "example.com:5000/a/b:latest",
        "Example.COM/a:1",
        "[::1]:5000/a:1",
        "scope.invalid/other/docker.io/library/web:1",
        f"example.com/a@sha256:{'0' * 64}",
    ]
)


def test_stored_name_is_readable() -> None:
    stored = add_namespace(get_namespace(["shop"]), "example.com:5000/web:1")

    assert stored == "scope.invalid/shop/example.com_5000/web:1"


@given(SCOPE_NAMES, NAMES)
def test_stored_name_is_a_reference_that_decodes(scope_names: frozenset[str], name: str) -> None:
    namespace = get_namespace(scope_names)

    stored = add_namespace(namespace, name)

    assert str(parse_normalized(stored)) == stored
    assert split_namespace(stored) == (namespace, name)
    assert is_single_scope(namespace) == (len(scope_names) == 1)


@given(SCOPE_NAMES, SCOPE_NAMES)
def test_different_scopes_have_different_namespaces(a: frozenset[str], b: frozenset[str]) -> None:
    assert (get_namespace(a) == get_namespace(b)) == (a == b)


def test_scope_cannot_take_the_clusters_namespace() -> None:
    assert get_namespace([CLUSTER_NAMESPACE]) != CLUSTER_NAMESPACE


@pytest.mark.parametrize(
    "name", ["docker.io/library/web:1", "scope.invalid/a:1", "scope.invalid/a/hex__zz/web:1"]
)
def test_other_names_are_shared(name: str) -> None:
    assert split_namespace(name) == ("", name)


def test_name_that_becomes_too_long_is_rejected() -> None:
    with pytest.raises(InvalidArgument, match="too long"):
        add_namespace("shop", f"example.com/{'a' * 250}:1")

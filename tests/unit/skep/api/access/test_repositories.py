"""The patterns in a scope's `Images`."""

import pytest

from skep.api.access.repositories import check_pattern, lists_registry, lists_repository
from skep.api.errors import InvalidArgument
from skep.api.references import parse_normalized
from skep.api.types.auth.access import AccessScope


@pytest.mark.parametrize(
    ("pattern", "name", "expected"),
    [
        ("redis", "docker.io/library/redis:7", True),
        ("redis", "redis2", False),
        ("acme/*", "acme/web", True),
        ("acme/*", "acme/web/api", True),
        ("acme/*", "acme", False),
        ("acme/*", "acme2/web", False),
        ("docker.io/*", "redis", True),
        ("example.com/*", "example.com/web", True),
        ("example.com/*", "example.com:5000/web", False),
        ("example.com/shop/*", "example.com/shop-admin/web", False),
    ],
)
def test_pattern_matches_whole_components(pattern: str, name: str, expected: bool) -> None:
    scope = AccessScope(Name="shop", Images=[pattern])

    assert lists_repository(scope, parse_normalized(name)) == expected


def test_registry_is_listed_with_its_port() -> None:
    scope = AccessScope(Name="shop", Images=["example.com:5000/shop/*"])

    assert lists_registry(scope, "example.com:5000")
    assert not lists_registry(scope, "example.com")


@pytest.mark.parametrize("pattern", ["", "*", "/*", "web*", "*/web", "web:1", "Web", "web:1/a:b/*"])
def test_invalid_pattern_is_rejected(pattern: str) -> None:
    with pytest.raises(InvalidArgument, match="is not a repository"):
        check_pattern(pattern)

"""Versions in paths."""

from __future__ import annotations

import pytest

from skep.api.versions import (
    CURRENT,
    VersionTooNew,
    VersionTooOld,
    effective_version,
    split_version,
)


@pytest.mark.parametrize(
    ("path", "expected"),
    [
        ("/v1.24/info", ((1, 24), "/info")),
        ("/v1.56/a/b", ((1, 56), "/a/b")),
        ("/info", (CURRENT, "/info")),
        ("/volumes/v1.30", (CURRENT, "/volumes/v1.30")),
        ("/v1.40", (CURRENT, "/v1.40")),
        ("/v1.x/info", (CURRENT, "/v1.x/info")),
    ],
)
def test_version_is_split_from_the_path(path: str, expected: tuple[tuple[int, int], str]) -> None:
    assert split_version(path) == expected


@pytest.mark.parametrize("version", ["1.23", "0.99", "1.9"])
def test_versions_compare_as_numbers(version: str) -> None:
    """1.9 is older than 1.24."""
    with pytest.raises(VersionTooOld, match=f"^client version {version} is too old"):
        split_version(f"/v{version}/info")


@pytest.mark.parametrize("version", ["1.57", "2.0", "1.100"])
def test_too_new_version_is_rejected(version: str) -> None:
    with pytest.raises(VersionTooNew, match=f"^client version {version} is too new"):
        split_version(f"/v{version}/info")


def test_docker_compose_1_is_limited_to_api_1_44() -> None:
    """It requests the newest version, but understands only 1.44."""
    compose = "docker-compose/1.29.2 docker-py/5.0.3 Linux/6.1"

    assert effective_version(CURRENT, compose) == (1, 44)
    assert effective_version((1, 30), compose) == (1, 30)
    assert effective_version(CURRENT, "Docker-Client/28.0 (linux)") == CURRENT

"""Package URLs of images."""

from __future__ import annotations

import pytest

from engine.builder.attestations.core.materials import format_image_purl
from skep.registry.core.manifest import OciPlatform

ARM = OciPlatform(os="linux", architecture="arm64")
DIGEST = "sha256:" + "1" * 64


@pytest.mark.parametrize(
    ("reference", "expected"),
    [
        ("docker.io/library/alpine:3.17", "pkg:docker/alpine@3.17?platform=linux%2Farm64"),
        ("alpine", "pkg:docker/alpine@latest?platform=linux%2Farm64"),
        ("docker/dockerfile:1", "pkg:docker/docker/dockerfile@1?platform=linux%2Farm64"),
        ("host:5000/team/a:1", "pkg:docker/host:5000/team/a@1?platform=linux%2Farm64"),
        (f"alpine@{DIGEST}", f"pkg:docker/alpine?digest={DIGEST}&platform=linux%2Farm64"),
    ],
)
def test_purl_contains_name_tag_and_platform(reference: str, expected: str) -> None:
    assert format_image_purl(reference, ARM) == expected

"""Parsing and matching of platforms."""

from __future__ import annotations

import pytest

from engine.images.core.platform import (
    best_match,
    format_platform,
    matches_platform,
    parse_platform,
)
from skep.api.errors import InvalidArgument
from skep.registry.core.manifest import Descriptor, OciPlatform

AMD64 = OciPlatform(os="linux", architecture="amd64")


def entry(text: str) -> Descriptor:
    """Return an index entry for a platform, with the platform's text as its media type."""
    parts = [*text.split("/"), ""]
    platform = OciPlatform(os=parts[0], architecture=parts[1], variant=parts[2])
    return Descriptor(mediaType=text, digest="", size=0, platform=platform)


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("", "linux/amd64"),
        ("arm64", "linux/arm64"),
        ("linux/arm64/v8", "linux/arm64"),
        ("linux/aarch64", "linux/arm64"),
        ("linux/x86_64", "linux/amd64"),
        ("linux/arm", "linux/arm/v7"),
        ("linux/armhf", "linux/arm/v7"),
        ("linux/arm/6", "linux/arm/v6"),
        ("linux", "linux/amd64"),
        ("LINUX/AMD64", "linux/amd64"),
    ],
)
def test_platform_is_normalized(text: str, expected: str) -> None:
    assert format_platform(parse_platform(text, AMD64)) == expected


@pytest.mark.parametrize("text", ["a/b/c/d", "linux/", "/", "linux/../x", "linux amd64", "a" * 99])
def test_invalid_platform_is_rejected(text: str) -> None:
    with pytest.raises(InvalidArgument, match="is an invalid platform"):
        parse_platform(text, AMD64)


def test_single_word_must_be_a_known_os_or_architecture() -> None:
    with pytest.raises(InvalidArgument, match="unknown operating system or architecture"):
        parse_platform("foobar", AMD64)


@pytest.mark.parametrize(
    ("requested", "offered", "expected"),
    [
        ("linux/amd64", ["linux/arm64", "linux/amd64"], "linux/amd64"),
        ("linux/arm/v7", ["linux/arm/v5", "linux/arm/v6"], "linux/arm/v6"),
        ("linux/arm/v6", ["linux/arm/v7"], None),
        ("linux/arm64", ["linux/arm/v7", "linux/arm64/v8"], "linux/arm64/v8"),
        ("linux/amd64/v3", ["linux/amd64"], "linux/amd64"),
        ("linux/amd64", ["windows/amd64", "unknown/unknown"], None),
        ("linux/amd64", [], None),
    ],
)
def test_best_matching_entry_is_chosen(
    requested: str, offered: list[str], expected: str | None
) -> None:
    """An exact match wins over a compatible platform."""
    match = best_match([entry(text) for text in offered], parse_platform(requested, AMD64))

    assert (match.mediaType if match else None) == expected


def test_entry_without_platform_is_the_last_choice() -> None:
    """The field is optional in the specification, and attestations may lack it too."""
    attestation, bare = (
        Descriptor(digest="x", size=1, mediaType=kind, annotations=annotations)
        for kind, annotations in (
            ("proof", {"vnd.docker.reference.type": "attestation"}),
            ("bare", {}),
        )
    )

    assert bare is best_match([attestation, bare, entry("linux/arm64")], AMD64)
    assert best_match([bare, entry("linux/amd64")], AMD64).mediaType == "linux/amd64"
    assert best_match([attestation], AMD64) is None


def test_image_without_platform_matches_any() -> None:
    """Old images have none."""
    assert matches_platform(OciPlatform(), AMD64)
    assert not matches_platform(OciPlatform(os="linux", architecture="arm64"), AMD64)

"""The manifest and the mount sources of a push."""

from __future__ import annotations

from engine.images.core.push_plan import (
    build_manifest,
    detect_compression,
    encode_manifest,
    find_repository_references,
    list_mount_sources,
)
from skep.api.references import parse_normalized
from skep.registry.core.manifest import (
    DOCKER_MANIFEST,
    OCI_MANIFEST,
    Manifest,
    is_config,
    is_layer,
    parse_manifest,
)

A, B = f"sha256:{'a' * 64}", f"sha256:{'b' * 64}"


def test_manifest_keeps_the_original_format() -> None:
    """The default is Docker's schema 2. A pull accepts both formats."""
    for is_oci, expected in ((False, DOCKER_MANIFEST), (True, OCI_MANIFEST)):
        document = encode_manifest(build_manifest((A, 1), [(B, 2)], ["gzip"], is_oci=is_oci))

        manifest = parse_manifest(document)

        assert isinstance(manifest, Manifest)
        assert manifest.mediaType == expected
        assert is_config(manifest.config.mediaType)
        assert is_layer(manifest.layers[0].mediaType)


def test_zstd_layer_requires_an_oci_manifest() -> None:
    """Docker's schema 2 has no media type for it."""
    manifest = build_manifest((A, 1), [(B, 2)], ["zstd"], is_oci=False)

    assert manifest.mediaType == OCI_MANIFEST
    assert manifest.layers[0].mediaType.endswith("+zstd")


def test_compression_is_detected_by_magic_bytes() -> None:
    """See RFC 1952 and RFC 8878."""
    heads = (b"\x1f\x8b\x08\x00", b"\x28\xb5\x2f\xfd", b"etc/", b"")

    assert [detect_compression(head) for head in heads] == ["gzip", "zstd", "", ""]


def test_mount_sources_are_digest_references_in_the_same_registry() -> None:
    """A local tag does not prove that the registry has the layers."""
    target = parse_normalized("h:5000/new:latest")
    names = [
        f"h:5000/b@{A}", f"h:5000/a@{A}", f"other:5000/c@{A}", "h:5000/d:tag", f"h:5000/new@{A}"
    ]  # fmt: skip

    assert list_mount_sources(target, names) == ["a", "b"]


def test_names_of_matches_the_whole_repository_name() -> None:
    references = {"h:5000/a:2": A, "h:5000/a:1": A, f"h:5000/a@{A}": A, "h:5000/ab:1": A}

    names = find_repository_references(parse_normalized("h:5000/a"), references)

    assert [str(name) for name in names] == [f"h:5000/a@{A}", "h:5000/a:1", "h:5000/a:2"]

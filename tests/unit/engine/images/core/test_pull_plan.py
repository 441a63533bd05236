"""A pull fetches the missing layers, and rejects ambiguous manifests."""

from __future__ import annotations

import pytest

from engine.images.core.image_config import chain_ids
from engine.images.core.pull_plan import (
    NoMatchingManifest,
    Schema1Unsupported,
    check_image,
    check_media_type,
    choose_manifest,
    plan_layers,
)
from skep.api.errors import InvalidArgument
from skep.registry.core.manifest import (
    DOCKER_LIST,
    DOCKER_MANIFEST,
    OCI_INDEX,
    OCI_MANIFEST,
    SCHEMA_1_MEDIA_TYPES,
    Descriptor,
    ImageIndex,
    Manifest,
    OciPlatform,
    is_layer,
)

CONFIG = "application/vnd.oci.image.config.v1+json"
LAYER = "application/vnd.oci.image.layer.v1.tar+gzip"
DIFFS = [f"sha256:{digit * 64}" for digit in "123"]


def manifest(layers: int = 3, config: str = CONFIG, layer: str = LAYER) -> Manifest:
    """Return a manifest with this number of layers."""
    return Manifest(
        schemaVersion=2,
        config=Descriptor(mediaType=config, digest=f"sha256:{'c' * 64}", size=1),
        layers=[
            Descriptor(mediaType=layer, digest=f"sha256:{index:064x}", size=1)
            for index in range(layers)
        ],
    )


def test_plan_marks_unpacked_and_fetched_layers() -> None:
    """Unpacked layers are found by chain id, blobs by digest."""
    image = manifest()
    chains = chain_ids(DIFFS)

    plans = plan_layers(
        image, DIFFS, lambda chain: chain == chains[0], lambda blob: blob == image.layers[2].digest
    )

    assert [(plan.is_unpacked, plan.is_fetched) for plan in plans] == [
        (True, False),
        (False, False),
        (False, True),
    ]
    assert [plan.parent for plan in plans] == [None, chains[0], chains[1]]
    assert chains == [plan.chain_id for plan in plans]


def test_config_with_other_layer_count_is_rejected() -> None:
    """Manifest and configuration must describe the same image (tests/SECURITY.md)."""
    with pytest.raises(InvalidArgument, match="lists 2 layers, its manifest 3"):
        plan_layers(manifest(), DIFFS[:2], lambda _: True, lambda _: True)


@pytest.mark.parametrize(
    ("announced", "is_index"),
    [
        (DOCKER_LIST, False),
        (OCI_INDEX, False),
        (DOCKER_MANIFEST, True),
        ("application/vnd.cncf.x", True),
    ],
)
def test_manifest_must_match_the_announced_content_type(announced: str, is_index: bool) -> None:
    """CVE-2021-41190: header and body must agree on the kind."""
    body = (
        ImageIndex(schemaVersion=2, mediaType=OCI_INDEX, manifests=[]) if is_index else manifest()
    )

    with pytest.raises(InvalidArgument, match="the registry announced"):
        check_media_type("x", announced, body)


def test_matching_generic_or_missing_content_type_is_accepted() -> None:
    check_media_type("x", OCI_MANIFEST, manifest())
    check_media_type("x", "application/json", manifest())
    check_media_type("x", "", ImageIndex(schemaVersion=2, manifests=[]))


def test_schema_1_is_rejected_with_advice() -> None:
    """It cannot be verified."""
    for media_type in SCHEMA_1_MEDIA_TYPES:
        with pytest.raises(Schema1Unsupported, match="push the image again"):
            check_media_type("x", media_type, manifest())


def test_non_image_artifacts_are_rejected() -> None:
    """Cases: Helm charts, too many layers, non-tar layers. Foreign layers are accepted."""
    with pytest.raises(InvalidArgument, match="not a container image"):
        check_image(manifest(config="application/vnd.cncf.helm.config.v1+json"))
    with pytest.raises(InvalidArgument, match="max depth exceeded"):
        check_image(manifest(layers=126))
    with pytest.raises(InvalidArgument, match="unsupported media type of a layer"):
        check_image(manifest(layer="application/vnd.oci.image.layer.v1.tar+encrypted"))
    check_image(manifest(layer="application/vnd.docker.image.rootfs.foreign.diff.tar.gzip"))
    assert not is_layer("")


@pytest.mark.parametrize("kind", ["", "application/octet-stream", "application/json", "text/html"])
def test_legacy_config_media_types_are_accepted(kind: str) -> None:
    """Early registries and tools wrote arbitrary types."""
    check_image(manifest(config=kind))


def test_index_without_the_platform_raises_dockers_error() -> None:
    with pytest.raises(NoMatchingManifest, match="no matching manifest for linux/amd64 in the man"):
        choose_manifest(
            ImageIndex(schemaVersion=2, manifests=[]), OciPlatform(os="linux", architecture="amd64")
        )

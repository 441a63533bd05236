"""Manifests and indexes of images."""

from __future__ import annotations

import json

import pytest

from api.errors import InvalidArgument
from engine.core.images.manifest import ImageIndex, Manifest, read_manifest

DIGEST = f"sha256:{'a' * 64}"
BLOB = {"digest": DIGEST, "size": 1, "mediaType": "x"}
IMAGE = {"schemaVersion": 2, "config": BLOB, "layers": [BLOB]}


def test_manifest_and_index_are_told_apart() -> None:
    """By what they hold, not by what the server said."""
    index = {"schemaVersion": 2, "manifests": [BLOB]}

    unnumbered = {**IMAGE, "schemaVersion": 0}
    assert isinstance(read_manifest(json.dumps(IMAGE).encode()), Manifest)
    assert isinstance(read_manifest(json.dumps(unnumbered).encode()), Manifest)
    assert isinstance(read_manifest(json.dumps(index).encode()), ImageIndex)


@pytest.mark.parametrize(
    "document",
    [
        {**IMAGE, "manifests": [BLOB]},
        {**IMAGE, "Manifests": [BLOB]},
        {**IMAGE, "Layers": []},
        {**IMAGE, "mediaType": "application/vnd.oci.image.index.v1+json"},
        {"schemaVersion": 1, "fsLayers": []},
        {**IMAGE, "layers": [{**BLOB, "digest": "sha512:" + "a" * 64}]},
        {**IMAGE, "layers": [{**BLOB, "digest": "md5:" + "a" * 32}]},
        {**IMAGE, "layers": [{**BLOB, "digest": "sha256:../../etc/passwd"}]},
        {**IMAGE, "layers": [{**BLOB, "size": -1}]},
        {**IMAGE, "layers": [{**BLOB, "size": 10**30}]},
        {**IMAGE, "config": None},
        [],
        "x",
    ],
)
def test_ambiguous_and_false_manifests_are_refused(document: object) -> None:
    """CVE-2021-41190 and its kin."""
    with pytest.raises(InvalidArgument):
        read_manifest(json.dumps(document).encode())


@pytest.mark.parametrize("text", [b"", b"[" * 100_000, b" " * (5 << 20), b'{"a":' * 100_000])
def test_manifest_bombs_are_refused(text: bytes) -> None:
    """Depth and size are bounded."""
    with pytest.raises(InvalidArgument):
        read_manifest(text)


def test_nulls_of_a_manifest_are_absent() -> None:
    """Go writes them for empty lists and maps."""
    bare = {**IMAGE, "layers": None, "manifests": None, "annotations": None}
    index = {"schemaVersion": 2, "layers": None, "manifests": [{**BLOB, "urls": None}]}

    image = read_manifest(json.dumps(bare).encode())

    assert isinstance(image, Manifest)
    assert image.layers == []
    assert isinstance(read_manifest(json.dumps(index).encode()), ImageIndex)

"""Parsing of image manifests and indexes."""

from __future__ import annotations

import json

import pytest

from skep.api.errors import InvalidArgument
from skep.registry.core.manifest import ImageIndex, Manifest, parse_manifest

DIGEST = f"sha256:{'a' * 64}"
BLOB = {"digest": DIGEST, "size": 1, "mediaType": "x"}
IMAGE = {"schemaVersion": 2, "config": BLOB, "layers": [BLOB]}


def test_manifest_and_index_are_distinguished_by_content() -> None:
    index = {"schemaVersion": 2, "manifests": [BLOB]}

    unnumbered = {**IMAGE, "schemaVersion": 0}
    assert isinstance(parse_manifest(json.dumps(IMAGE).encode()), Manifest)
    assert isinstance(parse_manifest(json.dumps(unnumbered).encode()), Manifest)
    assert isinstance(parse_manifest(json.dumps(index).encode()), ImageIndex)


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
def test_ambiguous_and_invalid_manifests_are_rejected(document: object) -> None:
    """See CVE-2021-41190."""
    with pytest.raises(InvalidArgument):
        parse_manifest(json.dumps(document).encode())


@pytest.mark.parametrize("text", [b"", b"[" * 100_000, b" " * (5 << 20), b'{"a":' * 100_000])
def test_oversized_or_deeply_nested_manifest_is_rejected(text: bytes) -> None:
    with pytest.raises(InvalidArgument):
        parse_manifest(text)


def test_null_in_manifest_counts_as_absent() -> None:
    """Go writes null for empty lists and maps."""
    bare = {**IMAGE, "layers": None, "manifests": None, "annotations": None}
    index = {"schemaVersion": 2, "layers": None, "manifests": [{**BLOB, "urls": None}]}

    image = parse_manifest(json.dumps(bare).encode())

    assert isinstance(image, Manifest)
    assert image.layers == []
    assert isinstance(parse_manifest(json.dumps(index).encode()), ImageIndex)

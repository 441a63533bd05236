"""Build image archives and indexes in the formats that a daemon loads."""

from __future__ import annotations

import gzip
import json
import lzma
from collections.abc import Callable, Sequence
from contextlib import ExitStack
from typing import Any

import zstandard

from engine.images.create_index import (
    IndexSpec,
    PlatformImage,
    create_index,
    store_attestation,
    store_document,
)
from engine.images.manifests import get_manifest
from engine.images.tag import tag_index
from skep.registry.core.manifest import OCI_CONFIG, Descriptor, Manifest, OciPlatform
from tests.integration.node.image_store import ImageStoreHarness
from tests.integration.node.images import ImageFile, ImageSpec, image_config, make_layer
from tests.integration.node.registry import digest_of

NAME = "docker.io/library/x:latest"
AMD64, ARM64 = (OciPlatform(os="linux", architecture=arch) for arch in ("amd64", "arm64"))
LAYERS = [make_layer([ImageFile(name, name.encode() * 300_000)]) for name in ("base", "top")]
CONFIG = image_config(ImageSpec([], LAYERS))
ENCODERS: dict[str, Callable[[bytes], bytes]] = {
    "plain": bytes,
    "gzip": lambda layer: gzip.compress(layer, mtime=0),
    "zstd": zstandard.compress,
    "xz": lzma.compress,
}
OCI = "application/vnd.oci.image"


async def tag_as_index(images: ImageStoreHarness) -> None:
    """Tag an index of all images in the store as `x`."""
    env = images.env
    records = sorted(env.store.all(), key=lambda image: image.architecture)
    with ExitStack() as leases:
        descriptor, _ = get_manifest(env, records[0])
        config = await store_document(env, b'{"os":"unknown"}', leases)
        statement = await store_document(env, b'{"predicate":{}}', leases)
        manifest = Manifest(
            schemaVersion=2,
            config=Descriptor(mediaType=OCI_CONFIG, digest=config, size=16),
            layers=[
                Descriptor(mediaType="application/vnd.in-toto+json", digest=statement, size=16)
            ],
        )
        attestation = await store_attestation(env, descriptor, manifest, leases)
        parts = [PlatformImage(image=record, platform=record.platform) for record in records]
        parts[0] = PlatformImage(image=records[0], platform=AMD64, attestations=[attestation])
        index = await create_index(
            env, IndexSpec(image=records[0].id, platform_images=parts), leases
        )
        await tag_index(env, index, [NAME])


def encode(formats: Sequence[str]) -> list[bytes]:
    return [
        ENCODERS[layer_format](layer) for layer_format, layer in zip(formats, LAYERS, strict=True)
    ]


def member_name(digest: str) -> str:
    return f"blobs/{digest.replace(':', '/')}"


def pack(documents: dict[str, Any], blobs: Sequence[bytes]) -> bytes:
    files = [ImageFile(name, json.dumps(value).encode()) for name, value in documents.items()]
    return make_layer([*files, *(ImageFile(member_name(digest_of(blob)), blob) for blob in blobs)])


def docker_archive(formats: Sequence[str]) -> bytes:
    config, *layers = (member_name(digest_of(blob)) for blob in (CONFIG, *encode(formats)))
    item = {"Config": config, "RepoTags": ["app:1"], "Layers": layers}
    return pack({"manifest.json": [item]}, [CONFIG, *encode(formats)])


def oci_archive(formats: Sequence[str]) -> tuple[bytes, str]:
    """Return an OCI layout and the digest of its manifest, which the store keeps as for a pull."""

    def describe(kind: str, blob: bytes) -> dict[str, Any]:
        return {"mediaType": f"{OCI}.{kind}", "digest": digest_of(blob), "size": len(blob)}

    layers = [
        describe(f"layer.v1.tar+{layer_format}".removesuffix("+plain"), blob)
        for layer_format, blob in zip(formats, encode(formats), strict=True)
    ]
    config = describe("config.v1+json", CONFIG)
    manifest = json.dumps({"schemaVersion": 2, "config": config, "layers": layers}).encode()
    entry = describe("manifest.v1+json", manifest)
    entry["annotations"] = {"io.containerd.image.name": "app:1"}
    index = {"schemaVersion": 2, "manifests": [entry]}
    return pack({"index.json": index}, [CONFIG, manifest, *encode(formats)]), digest_of(manifest)

"""The first step of a pull: fetch the index, the manifest and the configuration of an image."""

from __future__ import annotations

import asyncio
from typing import Protocol

from msgspec import Struct

from engine.images.core.image_config import MAX_CONFIG_BYTES
from engine.images.core.index_document import attested_digest
from engine.images.core.pull_plan import (
    check_image,
    check_media_type,
    choose_manifest,
)
from engine.images.env import ImagesEnv
from skep.api.access.unrestricted import UNRESTRICTED
from skep.api.errors import InvalidArgument
from skep.api.references import Reference
from skep.api.types.registry import AuthConfig
from skep.registry.core.digest import algorithm_of, digest_of
from skep.registry.core.manifest import (
    OCI_INDEX,
    Descriptor,
    ImageIndex,
    Manifest,
    OciPlatform,
    parse_manifest,
)
from skep.registry.port import FetchedManifest


class ManifestSource(Protocol):
    """The part of `Registry` that delivers an image's documents. Other nodes deliver them too."""

    async def manifest(self, reference: Reference, auth: AuthConfig | None) -> FetchedManifest:
        """Return a manifest or an index, verified against the reference's digest."""

    async def read_blob(
        self, reference: Reference, blob: Descriptor, auth: AuthConfig | None
    ) -> bytes:
        """Return a small blob, unverified."""


class ResolvedIndex(Struct, frozen=True):
    """An index in the registry, with its entries for the chosen image and for its attestations."""

    descriptor: Descriptor
    document: bytes
    entry: Descriptor
    attestations: list[Descriptor]


class ResolvedImage(Struct, frozen=True):
    """An image in the registry: the manifest for the platform, its bytes, and its config."""

    manifest: Manifest
    digest: str
    document: bytes
    config: bytes
    index: ResolvedIndex | None

    @property
    def root_digest(self) -> str:
        """The digest of the index or, without an index, of the manifest."""
        return self.index.descriptor.digest if self.index else self.digest


async def resolve_image(
    env: ImagesEnv,
    source: ManifestSource,
    reference: Reference,
    fetched: FetchedManifest,
    platform: OciPlatform,
    auth: AuthConfig | None,
) -> ResolvedImage:
    """Resolve a name to the manifest and the configuration for a platform."""
    manifest = parse_manifest(fetched.document)
    check_media_type(reference.familiar, fetched.media_type, manifest)
    digest, document, index = fetched.digest, fetched.document, None
    if isinstance(manifest, ImageIndex):
        entry = choose_manifest(manifest, platform)
        index = ResolvedIndex(
            Descriptor(
                mediaType=manifest.mediaType or OCI_INDEX, digest=digest, size=len(document)
            ),
            document,
            entry,
            [other for other in manifest.manifests if attested_digest(other) == entry.digest],
        )
        platform_manifest = await source.manifest(reference.bare().with_digest(entry.digest), auth)
        manifest = parse_manifest(platform_manifest.document)
        check_media_type(reference.familiar, platform_manifest.media_type, manifest)
        if isinstance(manifest, ImageIndex) or len(platform_manifest.document) != entry.size:
            raise InvalidArgument(f"{entry.digest} does not match its entry in the manifest list")
        digest, document = platform_manifest.digest, platform_manifest.document
    check_image(manifest)
    config = await _fetch_config(env, source, reference, manifest.config, auth)
    return ResolvedImage(manifest, digest, document, config, index)


async def _fetch_config(
    env: ImagesEnv,
    source: ManifestSource,
    reference: Reference,
    blob: Descriptor,
    auth: AuthConfig | None,
) -> bytes:
    """Return the configuration, from the store if possible. Errors: InvalidArgument (digest)."""
    if blob.size > MAX_CONFIG_BYTES:
        raise InvalidArgument(f"image configuration is larger than {MAX_CONFIG_BYTES} bytes")
    if env.blobs.has(blob.digest) and (env.access is UNRESTRICTED or env.store.find(blob.digest)):
        return await asyncio.to_thread(env.blobs.read, blob.digest)
    document = await source.read_blob(reference, blob, auth)
    if digest_of(document, algorithm_of(blob.digest)) != blob.digest:
        raise InvalidArgument(f"image config verification failed for digest {blob.digest}")
    return document

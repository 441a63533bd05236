"""Attach attestations to an image: an OCI index lists the image and its attestation manifest."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import ExitStack

from msgspec.structs import replace

from engine.builder.attestations.attest import create_attestations, is_explicitly_requested
from engine.builder.attestations.core.manifest import (
    create_attestation_manifest,
    to_oci_manifest,
    to_subject,
)
from engine.builder.attestations.core.materials import format_image_purl
from engine.builder.env import BuildEnv
from engine.builder.requests import BuildResult, BuiltImage
from engine.images.core.index_document import as_attestation, create_descriptor, encode_index
from engine.images.core.push_plan import encode_manifest
from engine.images.create_index import store_attestation, store_document
from engine.images.manifests import get_manifest
from engine.images.record import ImageRecord, IndexEntry
from engine.images.upload import PushTarget, upload_document
from skep.api.errors import SkepError
from skep.api.references import Reference
from skep.registry.core.manifest import (
    OCI_INDEX,
    OCI_MANIFEST,
    Descriptor,
    Manifest,
    parse_manifest,
)

_UNNAMED_SUBJECT = "_"


class Attester:
    """Creates the attestations of one built image. All of its tags share the same statements."""

    def __init__(
        self, env: BuildEnv, result: BuildResult, image: BuiltImage, names: Sequence[Reference]
    ) -> None:
        self._env = env
        self._result = result
        self._image = image
        self._names = names
        self._manifests: dict[str, tuple[Manifest, list[bytes]]] = {}

    async def _ensure_manifest(
        self, descriptor: Descriptor, image_manifest: Manifest
    ) -> tuple[Manifest, list[bytes]]:
        """Return the attestation manifest and its blobs, creating them on the first call.

        `descriptor` is the descriptor of `image_manifest`.
        Errors:  InvalidArgument (invalid output of the SBOM generator).
        """
        if descriptor.digest not in self._manifests:
            platform = self._image.target.platform
            purls = [format_image_purl(str(name), platform) for name in self._names]
            attestations = await create_attestations(
                self._env, self._result, self._image, is_inline=True, layers=image_manifest.layers
            )
            subjects = [to_subject(name, descriptor.digest) for name in purls or [_UNNAMED_SUBJECT]]
            self._manifests[descriptor.digest] = create_attestation_manifest(attestations, subjects)
        return self._manifests[descriptor.digest]

    async def push(self, target: PushTarget, document: bytes, media_type: str) -> tuple[bytes, str]:
        """Push the image manifest and the attestation manifest, and return their index.

        If the registry rejects attestations that the user did not explicitly request, the plain
        image manifest is returned instead.
        """
        try:
            return await self._push(target, document, media_type)
        except SkepError:
            if is_explicitly_requested(self._result):
                raise
            return document, media_type

    async def _push(
        self, target: PushTarget, document: bytes, media_type: str
    ) -> tuple[bytes, str]:
        registry, repository = self._env.images.registry, target.reference.bare()
        original = parse_manifest(document)
        assert isinstance(original, Manifest)
        manifest = to_oci_manifest(original)
        document = document if manifest is original else encode_manifest(manifest)
        platform = self._image.target.platform
        image_descriptor = replace(
            create_descriptor(document, manifest.mediaType or media_type), platform=platform
        )
        attestation_manifest, blobs = await self._ensure_manifest(image_descriptor, manifest)
        for blob in blobs:
            await upload_document(registry, target, blob)
        attestation_bytes = encode_manifest(attestation_manifest)
        attestation_entry = as_attestation(
            create_descriptor(attestation_bytes, OCI_MANIFEST), image_descriptor
        )
        index = encode_index([image_descriptor, attestation_entry], {})
        index_descriptor = create_descriptor(index, OCI_INDEX)
        for descriptor, content in (
            (image_descriptor, document),
            (attestation_entry, attestation_bytes),
            (index_descriptor, index),
        ):
            reference = repository.with_digest(descriptor.digest)
            await registry.put_manifest(reference, descriptor.mediaType, content, target.auth)
        return index, OCI_INDEX

    async def store(self, image: ImageRecord, leases: ExitStack) -> IndexEntry:
        """Store the attestations of a stored image, and return their index entry.

        Errors:  InvalidArgument, NoSpaceLeft, Internal.
        """
        images = self._env.images
        image_descriptor, document = get_manifest(images, image)
        manifest = parse_manifest(document)
        assert isinstance(manifest, Manifest)
        attestation_manifest, blobs = await self._ensure_manifest(image_descriptor, manifest)
        for blob in blobs:
            await store_document(images, blob, leases)
        return await store_attestation(images, image_descriptor, attestation_manifest, leases)

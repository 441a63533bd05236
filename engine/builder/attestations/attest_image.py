"""Attestations that travel with an image: an index lists both."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import ExitStack

from msgspec.structs import replace

from api.errors import SkepError
from api.references import Reference
from engine.builder.attestations.attest import attestations_of, is_asked_for
from engine.builder.attestations.core.manifest import attestation_manifest, in_oci_form
from engine.builder.attestations.core.purl import image_purl
from engine.builder.attestations.core.statement import subject
from engine.builder.env import BuildEnv
from engine.builder.requests import BuildResult, BuiltImage
from engine.core.images.index_document import as_attestation, describe, encode_index
from engine.core.images.manifest import (
    OCI_INDEX,
    OCI_MANIFEST,
    Descriptor,
    Manifest,
    read_manifest,
)
from engine.core.images.push_plan import encode_manifest
from engine.images.create_index import store_attestation, store_document
from engine.images.manifests import manifest_of
from engine.images.record import ImageRecord, IndexEntry
from engine.images.upload import PushTarget
from engine.images.upload_document import upload_document

_UNNAMED = "_"


class Attester:
    """Attests one image that was built, in the same words for all its names."""

    def __init__(
        self, env: BuildEnv, built: BuildResult, image: BuiltImage, names: Sequence[Reference]
    ) -> None:
        self._env = env
        self._built = built
        self._image = image
        self._names = names
        self._made: dict[str, tuple[Manifest, list[bytes]]] = {}

    async def manifest(self, image: Descriptor, document: Manifest) -> tuple[Manifest, list[bytes]]:
        """Return the manifest of the attestations, and all that it lists.

        `image` describes the `document` of the image.
        Errors:  InvalidArgument (what the generator wrote).
        """
        if image.digest not in self._made:
            platform = self._image.target.platform
            names = [image_purl(str(name), platform) for name in self._names] or [_UNNAMED]
            found = await attestations_of(
                self._env, self._built, self._image, is_inline=True, layers=document.layers
            )
            subjects = [subject(name, image.digest) for name in names]
            self._made[image.digest] = attestation_manifest(found, subjects)
        return self._made[image.digest]

    async def push(self, target: PushTarget, document: bytes, media_type: str) -> tuple[bytes, str]:
        """Implement `Accompany`: push manifests of image and attestations, return their index.

        A registry may refuse them. That is an error only if a user asked for attestations.
        """
        try:
            return await self._push(target, document, media_type)
        except SkepError:
            if is_asked_for(self._built):
                raise
            return document, media_type

    async def _push(
        self, target: PushTarget, document: bytes, media_type: str
    ) -> tuple[bytes, str]:
        registry, place = self._env.images.registry, target.reference.bare()
        plain = read_manifest(document)
        assert isinstance(plain, Manifest)
        manifest = in_oci_form(plain)
        document = document if manifest is plain else encode_manifest(manifest)
        platform = self._image.target.platform
        image = replace(describe(document, manifest.mediaType or media_type), platform=platform)
        spoken, blobs = await self.manifest(image, manifest)
        for blob in blobs:
            await upload_document(registry, target, blob)
        told = encode_manifest(spoken)
        found = as_attestation(describe(told, OCI_MANIFEST), image)
        index = encode_index([image, found], {})
        listing = describe(index, OCI_INDEX)
        for each, content in ((image, document), (found, told), (listing, index)):
            reference = place.with_digest(each.digest)
            await registry.put_manifest(reference, each.mediaType, content, target.auth)
        return index, OCI_INDEX

    async def store(self, image: ImageRecord, held: ExitStack) -> IndexEntry:
        """Store the attestations, as an index lists them beside an image as it is stored.

        Errors:  InvalidArgument, NoSpaceLeft, Internal.
        """
        images = self._env.images
        described, document = manifest_of(images, image)
        manifest = read_manifest(document)
        assert isinstance(manifest, Manifest)
        spoken, blobs = await self.manifest(described, manifest)
        for blob in blobs:
            await store_document(images, blob, held)
        return await store_attestation(images, described, spoken, held)

"""Export the documents of a stored image for a peer, and verify the documents from a peer."""

from __future__ import annotations

from msgspec.structs import replace

from agent.images.wire import ImageDocuments
from engine.images.core.platform import parse_platform
from engine.images.core.pull_plan import choose_manifest
from engine.images.core.push_plan import encode_manifest
from engine.images.env import ImagesEnv
from engine.images.manifests import generate_local_manifest, get_manifest, read_index
from engine.images.record import ImageRecord
from engine.images.resolve import ResolvedImage, resolve_image
from skep.api.errors import InvalidArgument, NotFound
from skep.api.references import Reference
from skep.api.types.registry import AuthConfig
from skep.registry.core.digest import algorithm_of, digest_of
from skep.registry.core.manifest import Descriptor, Manifest, OciPlatform, parse_manifest
from skep.registry.port import FetchedManifest


def list_stored_layers(env: ImagesEnv, reference: Reference) -> list[str]:
    """Return the layer blobs of a stored image, for all its platforms. Errors: NoSuchImage."""
    image, index = env.store.resolve(str(reference)), env.store.find_index(str(reference))
    images = filter(None, map(env.store.find, index.images)) if index else [image]
    listed = [digest for entry in (index.entries if index else ()) for digest in entry.layers]
    return [*listed, *(digest for one in images for digest in one.layer_digests)]


def export_documents(env: ImagesEnv, reference: Reference, platform: str) -> ImageDocuments:
    """Return the documents that prove the digest of a stored image. Errors: NotFound."""
    image, index = env.store.resolve(str(reference)), env.store.find_index(str(reference))
    digest, index_document = reference.digest, b""
    if index is not None and index.descriptor.digest == digest:
        index_document = env.blobs.read(digest)
        wanted = parse_platform(platform, env.platform)
        digest = choose_manifest(read_index(env, index.descriptor), wanted).digest
        entry = next((entry for entry in index.entries if entry.listed.digest == digest), None)
        if entry is None:
            raise NotFound(f"it does not have the image for {platform}")
        image = env.store.resolve(entry.image)
    _, own_manifest = get_manifest(env, image)
    manifest = own_manifest if digest == image.id else _read_manifest(env, image, digest)
    layers = _list_layers(manifest)
    has_layers = {layer.digest for layer in layers} <= {*list_stored_layers(env, reference)}
    return ImageDocuments(
        index=index_document,
        manifest=manifest,
        config=env.blobs.read(image.id),
        stored_layers=None if has_layers else _list_layers(own_manifest),
        is_local=env.store.get_image_id(str(reference)) is None,
        is_private=env.store.owners.is_private(image.id),
    )


def _read_manifest(env: ImagesEnv, image: ImageRecord, digest: str) -> bytes:
    """Return the manifest with a digest that resolves to the image. Errors: NotFound."""
    if env.blobs.has(digest):
        return env.blobs.read(digest)
    descriptor, document = generate_local_manifest(env, image)
    if descriptor.digest != digest:
        raise NotFound("it does not have the registry's manifest")
    return document


def _list_layers(document: bytes) -> list[Descriptor]:
    manifest = parse_manifest(document)
    return manifest.layers if isinstance(manifest, Manifest) else []


async def verify_documents(
    env: ImagesEnv, reference: Reference, platform: OciPlatform, documents: ImageDocuments
) -> ResolvedImage:
    """Parse a peer's documents, and check that they belong to the reference's digest.

    The digest may cover only the configuration. That is enough: the configuration lists the diff
    ids of the layers, which are verified when they are unpacked.
    Errors:  InvalidArgument, NotFound.
    """
    algorithm = algorithm_of(reference.digest)
    root = documents.index or documents.manifest
    fetched = FetchedManifest("", digest_of(root, algorithm), root)
    resolved = await resolve_image(env, _PeerSource(documents), reference, fetched, platform, None)
    image_id = "" if resolved.index else resolved.manifest.config.digest
    if reference.digest not in (resolved.root_digest, image_id):
        raise InvalidArgument("its manifest has another digest")
    if documents.stored_layers:
        layers = documents.stored_layers
        # Parse them as part of a manifest, which validates their digests and sizes.
        parse_manifest(encode_manifest(replace(resolved.manifest, layers=layers)))
    return resolved


class _PeerSource:
    """Implements `ManifestSource` with the documents that a peer has sent."""

    def __init__(self, documents: ImageDocuments) -> None:
        self._documents = documents

    async def manifest(self, reference: Reference, auth: AuthConfig | None) -> FetchedManifest:
        del auth
        document = self._documents.manifest
        if digest_of(document, algorithm_of(reference.digest)) != reference.digest:
            raise InvalidArgument("its manifest has another digest")
        return FetchedManifest("", reference.digest, document)

    async def read_blob(
        self, reference: Reference, blob: Descriptor, auth: AuthConfig | None
    ) -> bytes:
        del reference, blob, auth
        return self._documents.config

"""Export the documents of a stored image for a peer, and verify the documents from a peer."""

from __future__ import annotations

from functools import partial

from agent.images.wire import ImageDocuments
from engine.core.images.platform import parse_platform
from engine.core.images.pull_plan import choose_manifest
from engine.images.env import ImagesEnv
from engine.images.manifests import generate_local_manifest, get_manifest, read_index
from engine.images.resolve import ResolvedImage, resolve_image
from skep.api.errors import InvalidArgument, NotFound
from skep.api.references import Reference
from skep.api.types.registry import AuthConfig
from skep.registry.core.digest import algorithm_of, digest_of
from skep.registry.core.manifest import Descriptor, Manifest, OciPlatform, parse_manifest
from skep.registry.port import FetchedManifest


def list_stored_blobs(env: ImagesEnv, reference: Reference) -> list[str]:
    """Return the blobs of a stored image, for all its platforms. Errors: NoSuchImage."""
    image, index = env.store.resolve(str(reference)), env.store.find_index(str(reference))
    is_index = index is not None and index.descriptor.digest == reference.digest
    return index.blobs if index and is_index else image.blobs


def export_documents(env: ImagesEnv, reference: Reference, platform: str) -> ImageDocuments:
    """Return the documents that prove the digest of a stored image. Errors: NotFound."""
    image, index = env.store.resolve(str(reference)), env.store.find_index(str(reference))
    create = partial(
        ImageDocuments,
        is_local=env.store.get_image_id(str(reference)) is None,
        is_private=env.store.owners.is_private(image.id),
    )
    if index is not None and index.descriptor.digest == reference.digest:
        listed = choose_manifest(
            read_index(env, index.descriptor), parse_platform(platform, env.platform)
        )
        for entry in index.entries:
            if entry.descriptor.digest == listed.digest:
                manifest_digest, config_digest = entry.blobs[:2]
                return create(
                    index=env.blobs.read(reference.digest),
                    manifest=env.blobs.read(manifest_digest),
                    config=env.blobs.read(config_digest),
                )
        raise NotFound(f"it does not have the original manifest for {platform}")
    descriptor, manifest = get_manifest(env, image)
    local_manifest = b""
    if reference.digest not in (descriptor.digest, image.id):
        descriptor, local_manifest = generate_local_manifest(env, image)
        if descriptor.digest != reference.digest:
            raise NotFound("it does not have the original manifest")
    return create(manifest=manifest, config=env.blobs.read(image.id), local_manifest=local_manifest)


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
    config_digest = resolved.manifest.config.digest
    proven_digests = {resolved.root_digest}
    if resolved.index is None:
        proven_digests.add(config_digest)
        if documents.local_manifest and _get_config(documents.local_manifest) == config_digest:
            proven_digests.add(digest_of(documents.local_manifest, algorithm))
    if reference.digest not in proven_digests:
        raise InvalidArgument("its manifest has another digest")
    return resolved


def _get_config(document: bytes) -> str:
    manifest = parse_manifest(document)
    return manifest.config.digest if isinstance(manifest, Manifest) else ""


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

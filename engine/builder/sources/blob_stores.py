"""Access remote blob stores uniformly: registry repositories, and the client's content stores."""

from __future__ import annotations

from dataclasses import dataclass, replace
from functools import partial

from engine.builder.client import BuildClient, get_registry_auth
from engine.images.core.pull_plan import LayerPlan, choose_manifest
from engine.images.env import ImagesEnv
from engine.images.fetch import download_blob, fetch_layer
from engine.images.ports import Layer
from engine.images.progress import ProgressOutput
from skep.api.errors import InvalidArgument
from skep.api.ids import new_id
from skep.api.references import Reference
from skep.api.types.registry import AuthConfig
from skep.registry.core.digest import algorithm_of, digest_of
from skep.registry.core.manifest import (
    Descriptor,
    ImageIndex,
    Manifest,
    OciPlatform,
    parse_manifest,
)


@dataclass(frozen=True, slots=True)
class RemoteBlobStore:
    """A registry repository or a client's content store. `reference` names a manifest in it.

    `images.registry` points to the store, so that pull and push also work for a client's store.
    """

    images: ImagesEnv
    reference: Reference
    auth: AuthConfig | None = None

    async def fetch_manifest(self, platform: OciPlatform) -> Manifest:
        """Fetch the manifest. If the reference names an index, fetch its manifest for `platform`.

        Errors:  see `Registry`.
        """
        registry, reference = self.images.registry, self.reference
        parsed = parse_manifest((await registry.manifest(reference, self.auth)).document)
        if isinstance(parsed, ImageIndex):
            entry = choose_manifest(parsed, platform)
            platform_reference = reference.bare().with_digest(entry.digest)
            parsed = parse_manifest(
                (await registry.manifest(platform_reference, self.auth)).document
            )
        if isinstance(parsed, ImageIndex):
            raise InvalidArgument(f"{reference.familiar} is an index of indexes")
        return parsed

    async def fetch_blob(self, blob: Descriptor, limit_bytes: int) -> bytes:
        """Fetch a small blob. Errors: InvalidArgument (too large, digest mismatch)."""
        if blob.size > limit_bytes:
            raise InvalidArgument(f"{blob.digest} is larger than {limit_bytes} bytes")
        document = await self.images.registry.read_blob(self.reference, blob, self.auth)
        if digest_of(document, algorithm_of(blob.digest)) != blob.digest:
            raise InvalidArgument(f"verification failed for digest {blob.digest}")
        return document

    async def fetch_layer(self, plan: LayerPlan, progress: ProgressOutput) -> Layer:
        """Fetch a layer and unpack it. Errors: see the `fetch_layer` function that it calls."""
        download = partial(download_blob, self.images, self.reference, self.auth)
        return await fetch_layer(self.images, self.reference, plan, download, progress)


async def open_registry_store(
    images: ImagesEnv, client: BuildClient, reference: Reference
) -> RemoteBlobStore:
    """Return the store of a repository, with the client's credentials."""
    await images.check_registry(reference.domain)
    return RemoteBlobStore(images, reference, await get_registry_auth(client, reference))


def open_client_store(
    images: ImagesEnv, client: BuildClient, store: str, digest: str = ""
) -> RemoteBlobStore:
    """Return one of the client's content stores; `digest` selects a manifest in it.

    Errors:  Unsupported (the client has no content stores), InvalidReference.
    """
    # Transfers are deduplicated by repository and blob, so each store needs a unique name.
    reference = Reference("client", new_id())
    if digest:
        reference = reference.with_digest(digest)
    return RemoteBlobStore(replace(images, registry=client.content_store(store)), reference)

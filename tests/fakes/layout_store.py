"""A client's content store: a directory in the OCI image layout."""

from __future__ import annotations

import gzip
import shutil
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from pathlib import Path

from engine.images.core.push_plan import encode_manifest
from skep.api.errors import NotFound
from skep.api.references import Reference
from skep.api.types.registry import AuthConfig
from skep.registry.core.digest import digest_of, layout_blob_path
from skep.registry.core.manifest import OCI_CONFIG, OCI_LAYER, OCI_MANIFEST, Descriptor, Manifest
from skep.registry.port import BlobSource, FetchedManifest
from tests.integration.node.images import ImageSpec, image_config


@dataclass
class LayoutStore:
    """Implements the part of `Registry` that a directory can support."""

    root: Path

    def add_image(self, *layers: bytes) -> str:
        """Write an image with these tars as gzipped layers; return its manifest's digest."""
        blobs = [gzip.compress(layer, 1, mtime=0) for layer in layers]
        media_types = [OCI_CONFIG, *[f"{OCI_LAYER}+gzip"] * len(blobs)]
        contents = [image_config(ImageSpec([], layers)), *blobs]
        descriptors = [
            Descriptor(mediaType=media_type, digest=self._write(content), size=len(content))
            for media_type, content in zip(media_types, contents, strict=True)
        ]
        manifest = Manifest(
            schemaVersion=2, mediaType=OCI_MANIFEST, config=descriptors[0], layers=descriptors[1:]
        )
        return self._write(encode_manifest(manifest))

    async def manifest(self, reference: Reference, auth: AuthConfig | None) -> FetchedManifest:
        """Return a manifest."""
        return FetchedManifest("", reference.digest, self.read(reference.digest))

    async def read_blob(
        self, reference: Reference, blob: Descriptor, auth: AuthConfig | None
    ) -> bytes:
        """Return a small blob."""
        return self.read(blob.digest)

    async def download(
        self,
        reference: Reference,
        blob: Descriptor,
        auth: AuthConfig | None,
        path: Path,
        progress: Callable[[int], None],
    ) -> None:
        """Copy a blob."""
        shutil.copyfile(self.root / layout_blob_path(blob.digest), path)

    async def blob_size(
        self, reference: Reference, digest: str, auth: AuthConfig | None
    ) -> int | None:
        """Return a blob's size, None if it is missing."""
        path = self.root / layout_blob_path(digest)
        return path.stat().st_size if path.exists() else None

    async def mount(
        self, reference: Reference, digest: str, origins: Sequence[str], auth: AuthConfig | None
    ) -> str:
        """Mount no blob from another repository."""
        return ""

    async def upload(
        self, reference: Reference, content: BlobSource, auth: AuthConfig | None
    ) -> None:
        """Store a blob."""
        data = b"".join([piece async for piece in content.chunks()])
        self._write(data)

    def _write(self, content: bytes) -> str:
        digest = digest_of(content)
        path = self.root / layout_blob_path(digest)
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(content)
        return digest

    async def put_manifest(
        self, reference: Reference, media_type: str, document: bytes, auth: AuthConfig | None
    ) -> None:
        """Store a manifest."""
        self._write(document)

    def read(self, digest: str) -> bytes:
        """Return a blob."""
        try:
            return (self.root / layout_blob_path(digest)).read_bytes()
        except FileNotFoundError as error:
            raise NotFound(f"content {digest}: not found") from error

"""A lazy wrapper that imports and creates the registry client on first use.

A node may run for months without a pull; importing aiohttp would cost memory and startup time.
"""

from __future__ import annotations

import asyncio
import importlib
from collections.abc import Callable, Sequence, Set
from pathlib import Path
from typing import cast

from skep.api.references import Reference
from skep.api.types.registry import AuthConfig
from skep.registry.core.manifest import Descriptor
from skep.registry.core.search import SearchResult
from skep.registry.port import BlobSource, FetchedManifest, FetchedPage, Registry
from skep.registry.settings import LiveRegistrySettings


class LazyRegistry:
    """Implements `Registry` through a client that is created at the first call."""

    def __init__(self, settings: LiveRegistrySettings) -> None:
        self._settings = settings
        self._delegate: Registry | None = None

    async def _get_client(self) -> Registry:
        if self._delegate is None:
            module = await asyncio.to_thread(importlib.import_module, "skep.registry.client")
            if self._delegate is None:
                self._delegate = cast("Registry", module.HttpRegistry(self._settings))
        return self._delegate

    async def manifest(self, reference: Reference, auth: AuthConfig | None) -> FetchedManifest:
        """Implement `Registry.manifest`."""
        return await (await self._get_client()).manifest(reference, auth)

    async def read_blob(
        self, reference: Reference, blob: Descriptor, auth: AuthConfig | None
    ) -> bytes:
        """Implement `Registry.read_blob`."""
        return await (await self._get_client()).read_blob(reference, blob, auth)

    async def read_page(
        self,
        reference: Reference,
        path: str,
        auth: AuthConfig | None,
        *,
        accept: str,
        max_bytes: int,
        absent: Set[int],
    ) -> FetchedPage | None:
        """Implement `Registry.read_page`."""
        return await (await self._get_client()).read_page(
            reference, path, auth, accept=accept, max_bytes=max_bytes, absent=absent
        )

    async def download(
        self,
        reference: Reference,
        blob: Descriptor,
        auth: AuthConfig | None,
        path: Path,
        progress: Callable[[int], None],
    ) -> None:
        """Implement `Registry.download`."""
        await (await self._get_client()).download(reference, blob, auth, path, progress)

    async def tags(self, reference: Reference, auth: AuthConfig | None) -> list[str]:
        """Implement `Registry.tags`."""
        return await (await self._get_client()).tags(reference, auth)

    async def blob_size(
        self, reference: Reference, digest: str, auth: AuthConfig | None
    ) -> int | None:
        """Implement `Registry.blob_size`."""
        return await (await self._get_client()).blob_size(reference, digest, auth)

    async def mount(
        self, reference: Reference, digest: str, origins: Sequence[str], auth: AuthConfig | None
    ) -> str:
        """Implement `Registry.mount`."""
        return await (await self._get_client()).mount(reference, digest, origins, auth)

    async def upload(
        self, reference: Reference, content: BlobSource, auth: AuthConfig | None
    ) -> None:
        """Implement `Registry.upload`."""
        await (await self._get_client()).upload(reference, content, auth)

    async def put_manifest(
        self, reference: Reference, media_type: str, document: bytes, auth: AuthConfig | None
    ) -> None:
        """Implement `Registry.put_manifest`."""
        await (await self._get_client()).put_manifest(reference, media_type, document, auth)

    async def search(self, domain: str, query: str, auth: AuthConfig | None) -> list[SearchResult]:
        """Implement `Registry.search`."""
        return await (await self._get_client()).search(domain, query, auth)

    async def login(self, auth: AuthConfig) -> str:
        """Implement `Registry.login`."""
        return await (await self._get_client()).login(auth)

    async def close(self) -> None:
        """Implement `Registry.close`, if the client was created."""
        if self._delegate is not None:
            await self._delegate.close()
            self._delegate = None

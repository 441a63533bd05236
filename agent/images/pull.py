"""Pull an image that is pinned by digest from other nodes, and share it while it arrives."""

from __future__ import annotations

import asyncio
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from typing import Final

from msgspec.structs import replace

from agent.images.client import PeerClient, to_peer
from agent.images.documents import verify_documents
from agent.images.server import SelectImages
from agent.images.shared_pulls import SharedPull, SharedPulls
from agent.images.sources import SourceSearch, UnreachablePeers
from agent.images.tracker_client import TrackerClient
from agent.images.wire import ImageDocuments
from agent.peers.client import PeerFailed
from engine.images.core.platform import format_platform, parse_platform
from engine.images.env import ImagesEnv
from engine.images.fetch import download_blob
from engine.images.pull import PullRequest, pull_resolved
from engine.images.resolve import ResolvedImage, resolve_image
from engine.images.retention import get_retention_name
from engine.images.transfers import ReportBytes
from skep.api.errors import InvalidArgument, NoSpaceLeft, NotFound, SkepError
from skep.api.types.distribution.cluster_images import ImageGrant, ImagePeer, SourceQuery
from skep.api.types.registry import AuthConfig
from skep.process.tasks import finish_in_thread
from skep.registry.core.manifest import Descriptor
from skep.registry.credentials import has_credentials
from skep.registry.download import BlobFile

_ORIGIN_CHECK_TIMEOUT_S: Final = 5.0


@dataclass(frozen=True, slots=True, kw_only=True)
class PeerPuller:
    """Pulls images with the help of the swarm's other nodes."""

    select_images: SelectImages
    tracker: TrackerClient
    client: PeerClient
    pulls: SharedPulls
    unreachable: UnreachablePeers

    async def pull(self, grant: ImageGrant, auth: AuthConfig | None, platform: str = "") -> None:
        """Pull an image for a platform, by default this node's. `auth` goes only to the registry.

        Errors:  as the engine's `pull`; NotFound if no node delivers a local image.
        """
        images = self.select_images(grant)
        query = SourceQuery(Grant=grant, Platform=platform or format_platform(images.platform))
        try:
            with self.pulls.join(grant, images.namespace) as shared:
                await _Pull(self, images, query, auth, shared).run()
        finally:
            if self.pulls.find(grant, images.namespace) is None:
                await self.tracker.end_pull(grant)


class _Pull:
    """One pull of one platform."""

    def __init__(
        self,
        puller: PeerPuller,
        images: ImagesEnv,
        query: SourceQuery,
        auth: AuthConfig | None,
        shared: SharedPull,
    ) -> None:
        self._client = puller.client
        self._search = partial(SourceSearch, puller.tracker, puller.unreachable)
        self._images = images
        self._query = query
        self._reference = query.Grant.reference
        self._platform = parse_platform(query.Platform, images.platform)
        self._auth = auth
        self._shared = shared
        self._documents_peer = ""

    async def run(self) -> None:
        while True:
            documents, resolved = await self._resolve()
            self._shared.documents[self._query.Platform] = documents
            self._shared.changed.notify()
            try:
                return await self._store(documents, resolved)
            except InvalidArgument:
                # No digest covers a peer's own list of layers, so a wrong list shows only now.
                is_proven = (
                    resolved.root_digest == self._reference.digest and not documents.stored_layers
                )
                if is_proven or self._documents_peer in ("", *self._query.Skipped):
                    raise
                skipped = [*self._query.Skipped, self._documents_peer]
                self._query = replace(self._query, Skipped=skipped)

    async def _store(self, documents: ImageDocuments, resolved: ResolvedImage) -> None:
        """Fetch the manifest's layers or, if no source has them, the peer's own compression."""
        request = PullRequest(
            "",
            self._platform,
            self._auth,
            download=partial(self._download, has_registry=not documents.is_local),
            local_name=get_retention_name(self._reference) if documents.is_local else "",
            is_private=documents.is_private,
        )
        pull = partial(pull_resolved, self._images, self._reference, resolved)
        try:
            record, _ = await pull(request)
        except SkepError as error:
            if not documents.stored_layers or isinstance(error, NoSpaceLeft):
                raise
            download = partial(self._download, has_registry=False)
            request = replace(request, layers=documents.stored_layers, download=download)
            try:
                record, _ = await pull(request)
            except NotFound:
                raise error from None  # it has the registry's reason
        try:
            self._images.store.resolve(str(self._reference))
        except NotFound:
            raise NotFound(
                f"this node stores the layers of {self._reference.familiar} in another "
                f"compression, which changes its local digest: pin its ID instead, {record.id}"
            ) from None

    async def _resolve(self) -> tuple[ImageDocuments, ResolvedImage]:
        search = self._search(self._query, self._resolve_at_peer)
        documents, resolved = await search.run(self._resolve_at_registry)
        if documents.is_local and resolved.root_digest == self._reference.digest:
            # The peer may have loaded an image that the registry has too. Only the registry's
            # answer proves that origin, which trust policies depend on.
            with suppress(SkepError, TimeoutError):
                async with asyncio.timeout(_ORIGIN_CHECK_TIMEOUT_S):
                    await self._resolve_at_registry()
                    documents = replace(documents, is_local=False)
        return documents, resolved

    async def _resolve_at_peer(self, peer: ImagePeer) -> tuple[ImageDocuments, ResolvedImage]:
        documents = await self._client.fetch_documents(peer, self._query)
        try:
            resolved = await verify_documents(
                self._images, self._reference, self._platform, documents
            )
        except SkepError as error:
            raise PeerFailed(to_peer(peer), error.message) from error
        self._documents_peer = peer.NodeID
        is_local = documents.is_local or resolved.root_digest != self._reference.digest
        return replace(documents, is_local=is_local), resolved

    async def _resolve_at_registry(self) -> tuple[ImageDocuments, ResolvedImage]:
        images, reference, auth = self._images, self._reference, self._auth
        await images.check_registry(reference.domain)
        fetched = await images.registry.manifest(reference, auth)
        resolved = await resolve_image(
            images, images.registry, reference, fetched, self._platform, auth
        )
        documents = ImageDocuments(
            index=resolved.index.document if resolved.index else b"",
            manifest=resolved.document,
            config=resolved.config,
            is_private=has_credentials(auth),
        )
        return documents, resolved

    async def _download(
        self, blob: Descriptor, source: str, report: ReportBytes, *, has_registry: bool
    ) -> None:
        """Implement `DownloadBlob`."""
        images, query = self._images, replace(self._query, Blob=blob.digest)
        path, _ = images.blobs.partial(blob.digest, source)

        async def from_peer(peer: ImagePeer) -> None:
            async with BlobFile.open(path, blob.size, report) as file:
                is_resumed = file.size > 0
                await self._client.append_blob(peer, query, blob, file)
            try:
                await images.blobs.commit_partial(blob.digest, blob.size, source)
            except InvalidArgument as error:
                if not is_resumed:
                    raise PeerFailed(
                        to_peer(peer), "it has sent a layer with a wrong digest"
                    ) from error
                await from_peer(peer)  # an earlier source may have sent the wrong bytes

        async def from_registry() -> None:
            await images.check_registry(self._reference.domain)
            await download_blob(images, self._reference, self._auth, blob, source, report)

        self._shared.paths[blob.digest] = path
        try:
            await self._search(query, from_peer).run(from_registry if has_registry else None)
        except BaseException:
            del self._shared.paths[blob.digest]
            if source:
                await finish_in_thread(path.unlink, missing_ok=True)
            raise
        self._shared.paths[blob.digest] = images.blobs.path(blob.digest)

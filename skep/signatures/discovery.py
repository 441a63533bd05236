"""Download the signatures of an image, typically in at most three round trips.

    manifests/sha256-HEX.sig ------------------------------> blobs   (cosign's tag format)
    referrers/DIGEST, manifests/sha256-HEX --> manifests --> blobs   (bundles, Notation)

Both the referrers API and its fallback tag are read: a registry that added the API later has older
signatures only in the tag. The listings are fetched concurrently, because a request that a mirror
cannot answer falls back to Docker Hub, which may never respond.

Referrers with a non-signature artifact type are read only if no signature was accepted, since
Docker Hub counts each manifest as a pull.
"""

from __future__ import annotations

import asyncio
from collections.abc import Coroutine, Iterator, Sequence
from contextlib import contextmanager
from itertools import filterfalse

from skep.api.errors import SkepError
from skep.registry.core.link_header import parse_next_page_query
from skep.registry.core.manifest import (
    ACCEPTED_MANIFESTS,
    OCI_INDEX,
    Descriptor,
    ImageIndex,
    Manifest,
)
from skep.registry.port import FetchedPage
from skep.signatures.core import artifacts
from skep.signatures.core.artifacts import (
    MAX_LIST_BYTES,
    MAX_PAGES,
    MAX_SIGNATURE_BYTES,
    MAX_SIGNATURES,
)
from skep.signatures.core.errors import SignatureRejected, VerificationUnavailable
from skep.signatures.core.raw_signature import RawSignature, SignatureFormat, describe_layer
from skep.signatures.repository import Repository

_MAX_PARALLEL_REQUESTS = 8
_LISTING_TIMEOUT_FRACTION = 0.25
_ACCEPT_MANIFEST = ", ".join(ACCEPTED_MANIFESTS)


class SignatureSearch:
    """A search for the signatures of an image. A failed request does not stop the other requests.

    `reasons` explains each rejected or skipped artifact. `failure` is the first registry
    error; if there is one, a valid signature may have been missed.
    """

    def __init__(self, repository: Repository, digest: str) -> None:
        self.reasons: list[str] = []
        self.failure: SkepError | None = None
        self._repository = repository
        self._digest = digest
        self._tag = artifacts.format_referrers_tag(digest)
        self._request_semaphore = asyncio.Semaphore(_MAX_PARALLEL_REQUESTS)
        self._seen_referrers: set[str] = set()
        self._signatures: list[RawSignature] = []
        self._has_update = asyncio.Event()
        self._deferred_referrers: list[Descriptor] = []
        self._needs_more_signatures = asyncio.Event()
        self._is_done = False

    async def run(self, timeout_s: float) -> None:
        """Collect signatures until the search completes or times out."""
        try:
            async with asyncio.timeout(timeout_s), asyncio.TaskGroup() as group:
                listings = group.create_task(
                    _run_all(
                        self._search_signature_tag(),
                        self._search_referrers_tag(),
                        self._search_referrers_api(),
                    )
                )
                # One hung listing must not block the referrers that the other listings found.
                await asyncio.wait([listings], timeout=timeout_s * _LISTING_TIMEOUT_FRACTION)
                await self._fetch_deferred_referrers()
                await listings
                await self._fetch_deferred_referrers()
        except TimeoutError:
            self.failure = self.failure or VerificationUnavailable(
                f"the registry did not deliver the signatures within {timeout_s:g} s"
            )
        self._is_done = True
        self._has_update.set()

    async def take_signatures(self) -> list[RawSignature]:
        """Wait for new signatures and return them; return [] once `run` has ended."""
        while not self._signatures and not self._is_done:
            # The caller asks for more signatures only after it has rejected all the earlier ones.
            self._needs_more_signatures.set()
            self._has_update.clear()
            await self._has_update.wait()
        signatures, self._signatures = self._signatures, []
        return signatures

    async def _search_signature_tag(self) -> None:
        with self._record_problems("cosign's signature tag"):
            document = await self._read(f"manifests/{self._tag}.sig", _ACCEPT_MANIFEST)
            if document is None:
                return
            manifest = artifacts.parse_document(document.body, Manifest)
            layers = self._limit(manifest.layers[::-1], "signatures in cosign's tag")
            await _run_all(*(self._fetch_tag_layer(manifest, layer) for layer in layers))

    async def _fetch_tag_layer(self, manifest: Manifest, layer: Descriptor) -> None:
        with self._record_problems(describe_layer(SignatureFormat.COSIGN_TAG, layer.digest)):
            if not await self._fetch_signature(manifest, layer):
                raise SignatureRejected(f"its type is {layer.mediaType!r}, not an image signature")

    async def _search_referrers_tag(self) -> None:
        with self._record_problems("the tag of the referrers"):
            if document := await self._read(f"manifests/{self._tag}", _ACCEPT_MANIFEST):
                index = artifacts.parse_document(document.body, ImageIndex)
                await self._fetch_referrers(index.manifests)

    async def _search_referrers_api(self) -> None:
        referrers: list[Descriptor] = []
        await self._list_from_api(referrers)
        await self._fetch_referrers(referrers)

    async def _list_from_api(self, referrers: list[Descriptor]) -> None:
        path = first_path = f"referrers/{self._digest}"
        with self._record_problems("the list of referrers"):
            for _ in range(MAX_PAGES):
                if (page := await self._read(path, OCI_INDEX)) is None:
                    return
                referrers += artifacts.parse_document(page.body, ImageIndex).manifests
                if not (query := parse_next_page_query([page.link])):
                    return
                path = f"{first_path}?{query}"
            raise SignatureRejected(f"only its first {MAX_PAGES} pages were read")

    async def _fetch_referrers(self, listed: Sequence[Descriptor]) -> None:
        referrers = self._limit(artifacts.order_referrers(listed), "referrers")
        unseen = [item for item in referrers if item.digest not in self._seen_referrers]
        self._seen_referrers.update(item.digest for item in unseen)
        self._deferred_referrers += filter(artifacts.is_other_artifact, unseen)
        await _run_all(*map(self._fetch_referrer, filterfalse(artifacts.is_other_artifact, unseen)))

    async def _fetch_deferred_referrers(self) -> None:
        """Fetch referrers of other artifact types, since some clients mislabel signatures."""
        if self._deferred_referrers:
            await self._needs_more_signatures.wait()
            deferred, self._deferred_referrers = self._deferred_referrers, []
            await _run_all(*map(self._fetch_referrer, deferred))

    async def _fetch_referrer(self, referrer: Descriptor) -> None:
        with self._record_problems(describe_layer("referrer", referrer.digest)):
            content = await self._read_content("manifests", referrer, _ACCEPT_MANIFEST)
            manifest = artifacts.parse_document(content, Manifest)
            if manifest.layers:  # the specifications allow only one layer per signature
                await self._fetch_signature(manifest, manifest.layers[0])

    async def _fetch_signature(self, manifest: Manifest, layer: Descriptor) -> bool:
        """Download a layer if it is a signature, and return whether it is."""
        signature_format = artifacts.detect_format(manifest, layer)
        if signature_format is None:
            return False
        annotations = layer.annotations if signature_format is SignatureFormat.COSIGN_TAG else {}
        annotations_size = sum(len(name) + len(value) for name, value in annotations.items())
        artifacts.check_size(layer.size + annotations_size, MAX_SIGNATURE_BYTES)
        content = await self._read_content("blobs", layer, "*/*")
        signature = RawSignature(format=signature_format, content=content, annotations=annotations)
        self._signatures.append(signature)
        self._needs_more_signatures.clear()
        self._has_update.set()
        return True

    async def _read_content(self, kind: str, descriptor: Descriptor, accept: str) -> bytes:
        artifacts.check_size(descriptor.size, MAX_SIGNATURE_BYTES)
        document = await self._read(f"{kind}/{descriptor.digest}", accept, MAX_SIGNATURE_BYTES)
        if document is None:
            raise SignatureRejected("it is listed, but the registry does not have it")
        artifacts.check_content(document.body, descriptor)
        return document.body

    async def _read(
        self, path: str, accept: str, max_bytes: int = MAX_LIST_BYTES
    ) -> FetchedPage | None:
        async with self._request_semaphore:
            document = await self._repository.read(path, accept=accept, max_bytes=max_bytes)
        if document is not None:
            artifacts.check_size(len(document.body), max_bytes)
        return document

    def _limit(self, descriptors: list[Descriptor], kind: str) -> list[Descriptor]:
        if len(descriptors) > MAX_SIGNATURES:
            self.reasons.append(f"{len(descriptors)} {kind}: only {MAX_SIGNATURES} were read")
        return descriptors[:MAX_SIGNATURES]

    @contextmanager
    def _record_problems(self, part: str) -> Iterator[None]:
        try:
            yield
        except SignatureRejected as rejection:
            self.reasons.append(f"{part}: {rejection}")
        except SkepError as error:
            self.failure = self.failure or error


async def _run_all(*steps: Coroutine[None, None, None]) -> None:
    async with asyncio.TaskGroup() as group:
        for step in steps:
            group.create_task(step)

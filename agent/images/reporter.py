"""Report this node's named images to the leader whenever they change."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterator
from contextlib import suppress
from typing import Final, Never

from agent.link.link import Link
from engine.images.core.platform import format_platform
from engine.images.retention import get_cluster_digest
from engine.images.store import ImageStore
from protos import calls
from skep.api.access.image_namespaces import split_namespace
from skep.api.types.distribution.cluster_images import (
    MAX_PLATFORMS,
    MAX_REPORTED_IMAGES,
    ImageReport,
    PeerEndpoint,
    ReportedImage,
    is_retention_tag,
)
from skep.process.clock import Clock
from skep.process.notifier import Notifier

_WAIT_TIMEOUT_S: Final = 2.0
_MAX_PLATFORM_LENGTH: Final = 64


class ImageReporter:
    """Implements the engine's `ImageObserver`."""

    def __init__(
        self, store: ImageStore, get_endpoint: Callable[[], PeerEndpoint | None], clock: Clock
    ) -> None:
        self._store = store
        self._get_endpoint = get_endpoint
        self._clock = clock
        self._version = 0
        self._reported_version: int | None = None  # None while no leader takes reports
        self._changed = Notifier()

    def on_change(self) -> None:
        """Note a change of the store."""
        self._version += 1
        self._changed.notify()

    async def wait_until_reported(self) -> None:
        """Wait briefly until the leader knows all changes so far."""
        version = self._version
        with suppress(TimeoutError):
            async with asyncio.timeout(_WAIT_TIMEOUT_S):
                await self._changed.wait_for(
                    lambda: self._reported_version is None or self._reported_version >= version
                )

    async def run(self, link: Link) -> Never:
        """Report until cancelled. Errors: those of the link."""
        try:
            await self._report_changes(link)
        finally:
            self._reported_version = None
            self._changed.notify()

    async def _report_changes(self, link: Link) -> Never:
        reported: set[ReportedImage] | None = None
        self._reported_version = -1
        while True:
            version, images = self._version, list_reported_images(self._store)
            if images != reported:
                report = ImageReport(
                    SessionID=link.session_id,
                    IsComplete=reported is None,
                    Added=[*images.difference(reported or ())],
                    Removed=[*(reported or set()) - images],
                    Endpoint=self._get_endpoint() if reported is None else None,
                )
                await link.call(calls.REPORT_IMAGES, report)
            reported, self._reported_version = images, version
            self._changed.notify()
            await self._changed.wait_for(lambda: self._version != self._reported_version)


def list_reported_images(store: ImageStore) -> set[ReportedImage]:
    """Return the node's digests from registries, and the tags of its local images.

    If there are too many, retention tags come first, and then the newest local images.
    """
    images = sorted(
        _iter_images(store), key=lambda image: (not is_retention_tag(image.Tag), -image.TaggedNs)
    )
    return set(images[:MAX_REPORTED_IMAGES])


def _iter_images(store: ImageStore) -> Iterator[ReportedImage]:
    catalog = store.catalog
    for stored_name, image_id in catalog.references.items():
        namespace, name = split_namespace(stored_name)
        repository, _, digest = name.partition("@")
        image, index = catalog.images[image_id], catalog.indexes.get(stored_name)
        tag = alias = ""
        if not digest:
            repository, _, tag = name.rpartition(":")
            prefix = f"{stored_name.rpartition(':')[0]}@"
            is_in_registry = any(other.startswith(prefix) for other in store.references(image_id))
            if is_in_registry and not is_retention_tag(tag):
                continue
            digest, alias = get_cluster_digest(image_id, index), catalog.get_digest(stored_name)
        stored = filter(None, map(store.find, index.images[:MAX_PLATFORMS])) if index else [image]
        yield ReportedImage(
            Repository=repository,
            Tag=tag,
            Digest=digest,
            Alias="" if alias == digest else alias,
            Namespace=namespace,
            IsPrivate=store.owners.is_private(image_id),
            Platforms=tuple(format_platform(one.platform)[:_MAX_PLATFORM_LENGTH] for one in stored),
            TaggedNs=image.tagged_ns if tag else 0,
        )

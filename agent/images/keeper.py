"""Keep the local images that the leader orders: tag them, protect them, and fetch missing ones."""

from __future__ import annotations

from collections.abc import Iterable
from contextlib import suppress
from typing import Final

import structlog

from agent.images.pull import PeerPuller
from agent.link.link import Link
from engine.containers.scopes import NodeScopes
from engine.images.core.platform import format_platform
from engine.images.env import ImagesEnv
from engine.images.retention import get_retention_name, release_retention_tags, retain
from protos import calls
from protos.skep.v1.images_pb2 import ImagesWatchRequest
from skep.api.access.image_namespaces import add_namespace
from skep.api.errors import NotFound, SkepError
from skep.api.types.distribution.cluster_images import (
    MAX_COPY_ERROR_LENGTH,
    FailedCopy,
    ImageGrant,
    KeepOrder,
    KeepOrders,
    ReportedImage,
)
from skep.process.clock import Clock
from skep.process.notifier import Notifier
from skep.process.tasks import wait_first

log = structlog.get_logger(__name__)

_RETRY_S: Final = 5.0
# The leader usually withdraws a failed order, and repeats it after its own back-off.
_REFETCH_S: Final = 60.0


class ImageKeeper:
    """Carries out the latest orders. They stay in force while the node has no leader."""

    def __init__(
        self, images: ImagesEnv, scopes: NodeScopes, puller: PeerPuller, clock: Clock
    ) -> None:
        self._images = images
        self._scopes = scopes
        self._puller = puller
        self._clock = clock
        self._link: Link | None = None
        self._orders: KeepOrders | None = None
        self._is_applied = True
        self._missing: list[KeepOrder] = []
        self._retry_s: dict[ImageGrant, float] = {}
        self._changed = Notifier()

    async def run(self) -> None:
        """Carry out orders until cancelled. Tagging never waits for a transfer."""
        await wait_first(self._apply_orders(), self._fetch_missing())

    async def run_session(self, link: Link) -> None:
        """Receive orders until cancelled. Errors: those of the link."""
        self._link = link
        try:
            request = ImagesWatchRequest(session_id=link.session_id)
            async for orders in link.watch(calls.WATCH_KEPT_IMAGES, request):
                self._orders, self._is_applied = orders, False
                self._changed.notify()
        finally:
            self._link = None

    async def _apply_orders(self) -> None:
        while True:
            await self._changed.wait_for(lambda: not self._is_applied)
            assert self._orders is not None
            try:
                await self._scopes.wait_until_current()
                self._is_applied = True
                await self._apply(self._orders)
            except SkepError as error:  # for example a full disk
                log.warning("images.not_kept", error=error.message)
                self._is_applied = False
                await self._clock.sleep(_RETRY_S)

    async def _apply(self, orders: KeepOrders) -> None:
        stored = {order: self._find_stored(order.Grant) for order in orders.Keep}
        kept_ids = {image_id for image_ids in stored.values() for image_id in image_ids}
        await self._images.store.kept.replace(kept_ids)
        self._images.store.usage.awaited_ids -= kept_ids
        for order, platforms in stored.items():
            if platforms:
                with suppress(NotFound):  # a user has just removed it by force
                    await retain(self._puller.select_images(order.Grant), order.Grant.reference)
        self._missing = [
            order
            for order, platforms in stored.items()
            if not platforms or not {*order.Platforms} <= {*platforms.values()}
        ]
        grants = {order.Grant for order in self._missing}
        self._retry_s = {grant: at_s for grant, at_s in self._retry_s.items() if grant in grants}
        self._changed.notify()
        await release_retention_tags(self._images, _list_stored_names(orders.Release))

    def _find_stored(self, grant: ImageGrant) -> dict[str, str]:
        """Return the platforms of the stored parts of an image, by image id."""
        store = self._puller.select_images(grant).store
        name = get_retention_name(grant.reference)
        index = store.indexes.get(name)
        if (image_id := store.get_image_id(name)) is None:
            try:
                image_id, index = store.resolve_id(grant.Digest), store.find_index(grant.Digest)
            except NotFound:
                return {}
        images = filter(None, map(store.find, index.images if index else [image_id]))
        return {image.id: format_platform(image.platform) for image in images}

    async def _fetch_missing(self) -> None:
        while True:
            now_s = self._clock.now_s()
            due = [o for o in self._missing if self._retry_s.get(o.Grant, now_s) <= now_s]
            if due:
                await wait_first(self._fetch(due[0]), self._wait_until_withdrawn(due[0]))
            elif self._missing:
                delay_s = min(self._retry_s[order.Grant] for order in self._missing) - now_s
                await wait_first(self._changed.subscribe(), self._clock.sleep(delay_s))
            else:
                await self._changed.wait()

    async def _wait_until_withdrawn(self, order: KeepOrder) -> None:
        await self._changed.wait_for(lambda: not (self._orders and order in self._orders.Keep))
        self._missing = [other for other in self._missing if other != order]

    async def _fetch(self, order: KeepOrder) -> None:
        grant, problem = order.Grant, ""
        try:
            await self._scopes.wait_until_current()
            for platform in order.Platforms:
                if platform not in self._find_stored(grant).values():
                    await self._puller.pull(grant, None, platform)
            stored = self._find_stored(grant)
            if not stored or not {*order.Platforms} <= {*stored.values()}:
                problem = "the image is not stored for all of its platforms"
        except SkepError as error:
            problem = error.message
        except Exception as error:  # a copy must not end the node's part in the swarm
            log.exception("images.copy_crashed")
            problem = str(error) or type(error).__name__
        self._retry_s[grant] = self._clock.now_s() + _REFETCH_S
        self._is_applied = False
        self._changed.notify()
        if problem:
            await self._report_failure(grant, problem)

    async def _report_failure(self, grant: ImageGrant, problem: str) -> None:
        log.warning("images.copy_failed", image=grant.reference.familiar, error=problem)
        if self._link is not None:
            with suppress(SkepError):  # the next attempt reports again
                failed = FailedCopy(Grant=grant, Error=problem[-MAX_COPY_ERROR_LENGTH:])
                await self._link.call(calls.REPORT_FAILED_COPY, failed)


def _list_stored_names(images: Iterable[ReportedImage]) -> list[str]:
    names = ((image.Namespace, f"{image.Repository}:{image.Tag}") for image in images)
    return [add_namespace(namespace, name) if namespace else name for namespace, name in names]

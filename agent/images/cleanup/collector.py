"""Remove automatic images: after a time without use, when space is low, and on request."""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable
from contextlib import suppress
from dataclasses import replace
from functools import partial
from typing import Final, Never

import structlog

from agent.core.disk_space import DiskSpace
from agent.images.cleanup.core.policy import TARGET_FACTOR, SpaceCounter, is_low_on_space
from agent.images.cleanup.inventory import (
    Candidate,
    create_space_counter,
    find_candidate,
    iter_content,
    list_candidates,
    list_used_ids,
)
from engine.images.env import ImagesEnv
from engine.images.events import publish_event
from engine.images.remove import delete_image
from skep.api.compatibility import IMAGE_CLEANUP
from skep.api.errors import NoSpaceLeft, NotFound, SkepError, Unavailable
from skep.api.references import parse_normalized
from skep.api.types.image_cleanup import (
    MAX_QUERIED_IMAGES,
    ImageNeed,
    NeedQuery,
    NodePruneReport,
    RemovedImage,
)
from skep.process.tasks import run_to_completion
from skep.process.times import SECOND_NS

log = structlog.get_logger(__name__)

ListNeeds = Callable[[NeedQuery], Awaitable[list[ImageNeed] | None]]
"""Asks the leader; returns None if it does not answer."""

_CHECK_INTERVAL_S: Final = 10.0
_AGE_CHECK_INTERVAL_S: Final = 3600.0
_LOW_SPACE_RETRY_S: Final = 60.0
# The leader holds back the digest of a released image for longer than this.
_ANSWER_LIFETIME_S: Final = 2.0
_AWAITED_NS: Final = 3600 * SECOND_NS
_UNNEEDED: Final = frozenset({ImageNeed.NONE})
_UNNEEDED_OR_SPARE: Final = frozenset({ImageNeed.NONE, ImageNeed.SPARE})


class ImageCollector:
    """The node's garbage collector for images. `read_space` measures the data root."""

    def __init__(
        self, env: ImagesEnv, list_needs: ListNeeds, read_space: Callable[[], Awaitable[DiskSpace]]
    ) -> None:
        self._env = env
        self._list_needs = list_needs
        self._read_space = read_space
        self._removal_lock = asyncio.Lock()
        self._age_checked_s = env.clock.now_s()
        self._low_space_retry: tuple[list[Candidate], float] = [], 0.0

    @property
    def is_enabled(self) -> bool:
        """Whether the node removes images on its own."""
        settings = self._env.settings
        is_enabled = settings.current.image_gc.is_enabled
        if is_enabled is None:
            return not IMAGE_CLEANUP.is_disabled_at(settings.compatibility_level)
        return is_enabled

    async def run(self) -> Never:
        """Collect until cancelled."""
        while True:
            await self._env.clock.sleep(_CHECK_INTERVAL_S)
            try:
                await self.check()
            except (SkepError, OSError) as error:
                log.warning("images.not_collected", error=str(error))

    async def check(self) -> None:
        """Remove the images that are due. Errors: Unavailable, Internal."""
        try:
            if self.is_enabled:
                await self._check_space()
                await self._check_ages()
            await self._check_awaited()
        finally:
            await self._env.store.usage.flush()

    async def guard_pull(
        self, images: ImagesEnv, reference: str, pull: Callable[[], Awaitable[None]]
    ) -> None:
        """Run a task's pull, and keep its image from a removal that the leader has just allowed.

        A pull that fills the disk is repeated as long as images can be removed. Errors: as `pull`.
        """
        async with self._removal_lock:
            self._touch(images, reference)
        while True:
            try:
                await pull()
                break
            except NoSpaceLeft:
                if not await self._make_room():
                    raise
        self._touch(images, reference)

    def _touch(self, images: ImagesEnv, reference: str) -> None:
        with suppress(NotFound):
            images.store.usage.touch(images.store.resolve_id(reference), images.clock.now_ns())

    async def _make_room(self) -> bool:
        """Remove all unneeded images, or else all spare ones; return whether any space is freed."""
        freed_bytes = 0
        try:
            for removes in (_UNNEEDED, _UNNEEDED_OR_SPARE) if self.is_enabled else ():
                async for removed in self._collect(self._list_images(), removes, "full disk"):
                    freed_bytes += removed.SpaceReclaimed
                if freed_bytes:
                    break
        except SkepError as error:
            log.warning("images.not_collected", error=error.message)
        return freed_bytes > 0

    async def prune(
        self, view: ImagesEnv, unused_for_ns: int, *, is_dry_run: bool
    ) -> NodePruneReport:
        """Remove the unneeded images that the user of `view` may remove."""
        images, error = [], ""
        try:
            await self._check_awaited()
            candidates = self._list_unused(view, unused_for_ns)
            async for removed in self._collect(candidates, _UNNEEDED, "prune", view, is_dry_run):
                images.append(removed)
        except SkepError as failure:
            error = failure.message
        freed_bytes = sum(image.SpaceReclaimed for image in images)
        return NodePruneReport(Images=images, SpaceReclaimed=freed_bytes, Error=error)

    async def _check_space(self) -> None:
        if not await self._is_low():
            return
        candidates, now_s = self._list_images(), self._env.clock.now_s()
        previous, retry_s = self._low_space_retry
        if candidates == previous and now_s < retry_s:
            return
        self._low_space_retry = candidates, now_s + _LOW_SPACE_RETRY_S
        for removes, factor in ((_UNNEEDED, TARGET_FACTOR), (_UNNEEDED_OR_SPARE, 1)):
            if await self._is_low(factor):
                async for _ in self._collect(self._list_images(), removes, "low space"):
                    if not await self._is_low(factor):
                        break

    async def _check_ages(self) -> None:
        max_unused_ns = self._env.settings.current.image_gc.max_unused_ns
        interval_s = min(_AGE_CHECK_INTERVAL_S, max_unused_ns / SECOND_NS)
        if max_unused_ns and (now_s := self._env.clock.now_s()) >= self._age_checked_s + interval_s:
            self._age_checked_s = now_s
            candidates = self._list_unused(self._env, max_unused_ns)
            async for _ in self._collect(candidates, _UNNEEDED, "age"):
                pass

    async def _check_awaited(self) -> None:
        """Stop protecting a deploy's images once a spec names them, or the deploy has given up."""
        env, usage = self._env, self._env.store.usage
        oldest_ns = env.clock.now_ns() - _AWAITED_NS
        usage.awaited_ids -= {
            one for one in usage.awaited_ids if usage.get_used_ns(one) < oldest_ns
        }
        usage.awaited_ids -= {one for one in usage.awaited_ids if one in env.store.kept}
        found = (find_candidate(env, env, image_id, ()) for image_id in usage.awaited_ids)
        if awaited := [*filter(None, found)][:MAX_QUERIED_IMAGES]:
            for candidate, need in await self._ask(awaited, frozenset()):
                if need in (ImageNeed.SPARE, ImageNeed.REQUIRED):
                    usage.awaited_ids.discard(candidate.image.ID)

    async def _is_low(self, factor: float = 1) -> bool:
        space = await self._read_space()
        return is_low_on_space(space, self._env.settings.current.image_gc, factor)

    def _list_images(self) -> list[Candidate]:
        """Return the candidates whose removal frees space."""
        return [one for one in list_candidates(self._env, self._env) if one.image_ids]

    def _list_unused(self, view: ImagesEnv, unused_for_ns: int) -> list[Candidate]:
        newest_ns = self._env.clock.now_ns() - unused_for_ns
        candidates = list_candidates(self._env, view)
        return [one for one in candidates if not unused_for_ns or one.used_ns <= newest_ns]

    async def _ask(
        self, candidates: list[Candidate], removes: frozenset[ImageNeed]
    ) -> Iterable[tuple[Candidate, ImageNeed]]:
        images = [candidate.image for candidate in candidates]
        needs = await self._list_needs(NeedQuery(Images=images, Removes=removes))
        if needs is None or len(needs) != len(candidates):
            raise Unavailable("the leader has not told the node which images are needed")
        return zip(candidates, needs, strict=True)

    async def _collect(
        self,
        candidates: list[Candidate],
        removes: frozenset[ImageNeed],
        reason: str,
        view: ImagesEnv | None = None,
        is_dry_run: bool = False,
    ) -> AsyncIterator[RemovedImage]:
        """Remove the candidates with these verdicts, in order. Errors: Unavailable, Internal."""
        pending, clock = deque(candidates), self._env.clock
        counter = create_space_counter(self._env) if pending else None
        while pending and counter:
            batch = [*pending][:MAX_QUERIED_IMAGES]
            verdicts = await self._ask(batch, frozenset() if is_dry_run else removes)
            deadline_s = clock.now_s() + _ANSWER_LIFETIME_S
            for candidate, need in verdicts:
                async with self._removal_lock:
                    if clock.now_s() > deadline_s:
                        break
                    pending.popleft()
                    if need not in removes or not self._is_current(candidate, view or self._env):
                        continue
                    removed = self._describe(candidate, counter)
                    if not is_dry_run:
                        await self._remove(candidate, view or self._env)
                        _log_removal(removed, reason)
                yield removed

    def _is_current(self, candidate: Candidate, view: ImagesEnv) -> bool:
        """Return whether nothing has used or changed an image since it became a candidate."""
        env, image_id = self._env, candidate.image.ID
        return (
            image_id not in env.store.usage.awaited_ids
            and find_candidate(env, view, image_id, list_used_ids(env)) == candidate
        )

    def _describe(self, candidate: Candidate, counter: SpaceCounter) -> RemovedImage:
        names = (
            f"{name.Repository}:{name.Tag}" if name.Tag else f"{name.Repository}@{name.Digest}"
            for name in sorted(candidate.image.Names, key=lambda name: not name.Tag)
        )
        return RemovedImage(
            Name=next((parse_normalized(name).familiar for name in names), ""),
            ID=candidate.image.ID,
            SpaceReclaimed=counter.remove(iter_content(self._env.store, candidate.image_ids)),
            IsTagOnly=not candidate.image_ids,
        )

    async def _remove(self, candidate: Candidate, view: ImagesEnv) -> None:
        env = replace(self._env, access=view.access)  # the events belong to the user's stack
        image = env.store.catalog.images[candidate.image.ID]

        async def untag() -> None:
            await env.store.untag(candidate.references)
            for _ in candidate.references:
                publish_event(env, "untag", image)

        delete = partial(delete_image, env, image, len(candidate.references))
        with env.store.hiding(candidate.image_ids):
            await run_to_completion(delete() if candidate.image_ids else untag())


def _log_removal(removed: RemovedImage, reason: str) -> None:
    if removed.IsTagOnly:
        log.info("images.untagged", image=removed.Name, id=removed.ID, reason=reason)
    else:
        size = removed.SpaceReclaimed
        log.info("images.removed", image=removed.Name, id=removed.ID, reason=reason, bytes=size)

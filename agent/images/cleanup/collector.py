"""Remove automatic images: after a time without use, when space is low, and on request."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Collection
from contextlib import suppress
from typing import Final, Never

import structlog

from agent.host.core.disk_space import DiskSpace
from agent.images.cleanup.core.policy import TARGET_FACTOR, is_low_on_space
from agent.images.cleanup.inventory import (
    Candidate,
    find_candidate,
    list_candidates,
    list_images,
)
from agent.images.cleanup.remover import ImageRemover, ListNeeds
from engine.images.env import ImagesEnv
from skep.api.behavior_changes.v0_4 import IMAGE_CLEANUP
from skep.api.errors import NoSpaceLeft, NotFound, SkepError
from skep.api.types.distribution.image_cleanup import (
    MAX_QUERIED_IMAGES,
    ImageNeed,
    NodePruneReport,
)
from skep.process.clock import SteadyTime
from skep.process.times import SECOND_NS

log = structlog.get_logger(__name__)

_CHECK_INTERVAL_S: Final = 10.0
_AGE_CHECK_INTERVAL_S: Final = 3600.0
_LOW_SPACE_RETRY_S: Final = 60.0
_AWAITED_NS: Final = 3600 * SECOND_NS
_RELEASE_S: Final = 7200.0  # outlasts the protection of an image that a deploy has just built
_UNNEEDED: Final = frozenset({ImageNeed.NONE})
_UNNEEDED_OR_SPARE: Final = frozenset({ImageNeed.NONE, ImageNeed.SPARE})


class ImageCollector:
    """The node's garbage collector for images. `read_space` measures the data root."""

    def __init__(
        self, env: ImagesEnv, list_needs: ListNeeds, read_space: Callable[[], Awaitable[DiskSpace]]
    ) -> None:
        self._env = env
        self._remover = ImageRemover(env, list_needs)
        self._read_space = read_space
        self._time = SteadyTime(env.clock)
        self._age_checked_s = env.clock.now_s()
        self._low_space_retry: tuple[list[Candidate], float] = [], 0.0
        self._released_until_s: dict[str, float] = {}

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
                await self._check_released()
            await self._check_awaited()
        finally:
            await self._env.store.usage.flush()

    def release(self, repositories: Collection[str]) -> None:
        """Remove the present images of these repositories once nothing needs them, at any age."""
        for image in list_images(self._env) if repositories and self.is_enabled else ():
            if any(name.Repository in repositories for name in image.Names):
                self._released_until_s[image.ID] = self._env.clock.now_s() + _RELEASE_S

    async def guard_pull(
        self, images: ImagesEnv, reference: str, pull: Callable[[], Awaitable[None]]
    ) -> None:
        """Run a task's pull, and keep its image from a removal that the leader has just allowed.

        A pull that fills the disk is repeated as long as images can be removed. Errors: as `pull`.
        """
        async with self._remover.lock:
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
                async for removed in self._remover.remove(
                    self._list_images(), removes, "full disk"
                ):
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
            async for removed in self._remover.remove(
                candidates, _UNNEEDED, "prune", view=view, is_dry_run=is_dry_run
            ):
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
                async for _ in self._remover.remove(self._list_images(), removes, "low space"):
                    if not await self._is_low(factor):
                        break

    async def _check_ages(self) -> None:
        max_unused_ns = self._env.settings.current.image_gc.max_unused_ns
        interval_s = min(_AGE_CHECK_INTERVAL_S, max_unused_ns / SECOND_NS)
        if max_unused_ns and (now_s := self._env.clock.now_s()) >= self._age_checked_s + interval_s:
            self._age_checked_s = now_s
            candidates = self._list_unused(self._env, max_unused_ns)
            async for _ in self._remover.remove(candidates, _UNNEEDED, "age"):
                pass

    async def _check_released(self) -> None:
        released, now_s = self._released_until_s, self._env.clock.now_s()
        for image_id, until_s in [*released.items()]:
            if until_s < now_s or self._env.store.find(image_id) is None:
                del released[image_id]
        if released:
            candidates = [one for one in self._list_images() if one.image.ID in released]
            async for _ in self._remover.remove(candidates, _UNNEEDED, "preview"):
                pass

    async def _check_awaited(self) -> None:
        """Stop protecting a deploy's images once a spec names them, or the deploy has given up."""
        env, usage = self._env, self._env.store.usage
        oldest_ns = self._now_ns() - _AWAITED_NS
        usage.promoted_ns = {
            n: at_ns for n, at_ns in usage.promoted_ns.items() if at_ns >= oldest_ns
        }
        usage.awaited_ids -= {
            one for one in usage.awaited_ids if usage.get_used_ns(one) < oldest_ns
        }
        usage.awaited_ids -= {one for one in usage.awaited_ids if one in env.store.kept}
        found = (find_candidate(env, env, image_id, ()) for image_id in usage.awaited_ids)
        if awaited := [*filter(None, found)][:MAX_QUERIED_IMAGES]:
            for candidate, need in await self._remover.ask(awaited, frozenset()):
                if need in (ImageNeed.SPARE, ImageNeed.REQUIRED):
                    usage.awaited_ids.discard(candidate.image.ID)

    def _now_ns(self) -> int:
        return min(self._time.now_ns(), self._env.clock.now_ns())

    async def _is_low(self, factor: float = 1) -> bool:
        space = await self._read_space()
        return is_low_on_space(space, self._env.settings.current.image_gc, factor)

    def _list_images(self) -> list[Candidate]:
        """Return the candidates whose removal frees space."""
        return [one for one in list_candidates(self._env, self._env) if one.image_ids]

    def _list_unused(self, view: ImagesEnv, unused_for_ns: int) -> list[Candidate]:
        newest_ns = self._now_ns() - unused_for_ns
        candidates = list_candidates(self._env, view)
        return [one for one in candidates if not unused_for_ns or one.used_ns <= newest_ns]

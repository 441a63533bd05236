"""Remove candidates, one at a time, as far as a fresh answer of the leader allows."""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable
from dataclasses import replace
from functools import partial
from typing import Final

import structlog

from agent.images.cleanup.core.policy import SpaceCounter
from agent.images.cleanup.inventory import (
    Candidate,
    create_space_counter,
    find_candidate,
    iter_content,
    list_used_ids,
)
from engine.images.env import ImagesEnv
from engine.images.events import publish_event
from engine.images.remove import delete_image
from skep.api.errors import Unavailable
from skep.api.references import parse_normalized
from skep.api.types.distribution.image_cleanup import (
    MAX_QUERIED_IMAGES,
    ImageNeed,
    NeedQuery,
    RemovedImage,
)
from skep.process.tasks import run_to_completion

log = structlog.get_logger(__name__)

ListNeeds = Callable[[NeedQuery], Awaitable[list[ImageNeed] | None]]
"""Asks the leader; returns None if it does not answer."""

# The leader holds back the digest of a released image for longer than this.
_ANSWER_LIFETIME_S: Final = 2.0


class ImageRemover:
    """Asks the leader, and removes images. `lock` is held during each removal."""

    def __init__(self, env: ImagesEnv, list_needs: ListNeeds) -> None:
        self.lock = asyncio.Lock()
        self._env = env
        self._list_needs = list_needs

    async def ask(
        self, candidates: list[Candidate], removes: frozenset[ImageNeed]
    ) -> Iterable[tuple[Candidate, ImageNeed]]:
        """Return the leader's verdict on each candidate. Errors: Unavailable."""
        images = [candidate.image for candidate in candidates]
        needs = await self._list_needs(NeedQuery(Images=images, Removes=removes))
        if needs is None or len(needs) != len(candidates):
            raise Unavailable("the leader has not told the node which images are needed")
        return zip(candidates, needs, strict=True)

    async def remove(
        self,
        candidates: list[Candidate],
        removes: frozenset[ImageNeed],
        reason: str,
        view: ImagesEnv | None = None,
        is_dry_run: bool = False,
    ) -> AsyncIterator[RemovedImage]:
        """Remove the candidates with these verdicts, in order. Errors: Unavailable, Internal."""
        if not candidates:
            return
        pending, clock, view = deque(candidates), self._env.clock, view or self._env
        counter = create_space_counter(self._env)
        while pending:
            batch = [*pending][:MAX_QUERIED_IMAGES]
            verdicts = await self.ask(batch, frozenset() if is_dry_run else removes)
            deadline_s = clock.now_s() + _ANSWER_LIFETIME_S
            for candidate, need in verdicts:
                async with self.lock:
                    if clock.now_s() > deadline_s:
                        break
                    pending.popleft()
                    if need not in removes or not self._is_current(candidate, view):
                        continue
                    removed = self._describe(candidate, counter)
                    if not is_dry_run:
                        await self._delete(candidate, view)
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

    async def _delete(self, candidate: Candidate, view: ImagesEnv) -> None:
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

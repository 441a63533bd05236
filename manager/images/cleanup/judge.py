"""Tell a node which of its images the cluster needs."""

from __future__ import annotations

import asyncio
from functools import partial
from typing import Final

from manager.images.cleanup.core.needs import (
    NeedIndex,
    NeedingSpec,
    index_cluster,
    index_tasks,
    judge_need,
)
from manager.images.tracker import ImageTracker
from manager.state.core.query import View
from manager.state.replicated_store import ReplicatedStore
from skep.api.types.distribution.image_cleanup import ImageNeed, NeedQuery
from skep.process.clock import Clock

# A new leader lacks its predecessor's leases, so it first lets those clients write their specs.
_SETTLE_S: Final = 8.0


class ImageJudge:
    """Answers the nodes' queries during one leadership term."""

    def __init__(self, store: ReplicatedStore, clock: Clock, tracker: ImageTracker) -> None:
        self._store = store
        self._clock = clock
        self._tracker = tracker
        self._settled_s = clock.now_s() + _SETTLE_S
        self._index_lock = asyncio.Lock()
        self._indexed: tuple[View, NeedIndex] | None = None

    async def list_needs(self, node_id: str, query: NeedQuery) -> list[ImageNeed]:
        """Return a verdict for each image. Errors: NotLeader, Unavailable."""
        await self._clock.sleep(self._settled_s - self._clock.now_s())
        # A deposed leader fails here, and a new leader catches up with all acknowledged writes.
        await self._store.read_current()
        cluster = await self._get_index()
        view, leases, now_s = self._store.view(), self._tracker.leases, self._clock.now_s()
        tasks = index_tasks(view, node_id)
        needs = []
        for image in query.Images:
            need = judge_need(image, tasks, cluster, partial(self._is_surplus, node_id))
            if need is not ImageNeed.REQUIRED and any(
                leases.is_leased(node_id, digest, now_s) for digest in image.Digests
            ):
                need = ImageNeed.LEASED
            if need in query.Removes and image.IsAutomatic:
                leases.release(node_id, {name.Digest for name in image.Names if name.Tag}, now_s)
            needs.append(need)
        return needs

    async def _get_index(self) -> NeedIndex:
        async with self._index_lock:
            view = self._store.view()
            if self._indexed is None or self._indexed[0].state is not view.state:
                self._indexed = view, await asyncio.to_thread(index_cluster, view)
            return self._indexed[1]

    def _is_surplus(self, node_id: str, spec: NeedingSpec) -> bool:
        """Return whether a local image has all its kept copies, and this node's is not one."""
        image = self._tracker.copies.find(spec.repository, spec.digest, spec.namespace)
        return image is not None and not image.short_since_ns and node_id not in image.keeper_ids

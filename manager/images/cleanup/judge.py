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
from manager.state.queries.node_status import is_live, is_unreachable
from manager.state.replicated_store import ReplicatedStore
from skep.api.types.image_cleanup import ImageNeed, NeedQuery, StoredImage
from skep.process.clock import Clock

# A new leader lacks its predecessor's leases, so it first lets those clients write their specs.
_SETTLE_S: Final = 8.0
_MIN_OTHER_COPIES: Final = 2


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
            need = judge_need(image, tasks, cluster, partial(self._is_surplus, node_id, image))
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

    def _is_surplus(self, node_id: str, image: StoredImage, spec: NeedingSpec) -> bool:
        del image
        view, tracker, now_s = self._store.view(), self._tracker, self._clock.now_s()
        namespaces = [spec.namespace] if spec.namespace else None
        others = {
            held.node_id
            for held in tracker.inventory.find(spec.repository, spec.digest, namespaces)
            if held.node_id != node_id
            and (node := view.nodes.get(held.node_id))
            and is_live(node)
            and not is_unreachable(node)
            and not tracker.leases.is_released(held.node_id, spec.digest, now_s)
        }
        return len(others) >= _MIN_OTHER_COPIES

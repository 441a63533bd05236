"""The simulated cluster with the real loops for copies, and with nodes that obey their orders."""

import asyncio
from contextlib import suppress
from dataclasses import replace
from functools import partial

from manager.images.copy_loop import CopyLoop
from manager.images.core.findings import check_local_images
from manager.images.tracker import ImageTracker
from manager.images.warnings import has_local_image, list_image_warnings
from skep.api.errors import SkepError
from skep.api.types.distribution.cluster_images import (
    FailedCopy,
    ImageReport,
    PeerEndpoint,
    ReportedImage,
    SourceQuery,
    get_retention_tag,
)
from tests.unit.manager.images.world import REPOSITORY, digest
from tests.unit.manager.stacks.harness import Shop

AMD64, ARM64 = "linux/amd64", "linux/arm64"
_ENDPOINT = PeerEndpoint(Port=2378, Fingerprint=b"", TicketKey=b"key")


class Keeper:
    """A node's images. error: its copies fail with it. is_slow: they never end."""

    def __init__(self):
        self.names = set()
        self.dangling = {}
        self.kept = set()
        self.error = ""
        self.is_slow = False
        self.has_port = True
        self.attempts = 0
        self.reported = None
        self.task = None

    def get_platforms(self, image_digest):
        named = (image.Platforms for image in self.names if image.Digest == image_digest)
        return max([*named, self.dangling.get(image_digest, ())], key=len)


class ImageCluster(Shop):
    """Three workers, and a drained manager that never reports."""

    def __init__(self):
        self.keepers = {node_id: Keeper() for node_id in ("w1", "w2", "w3")}
        super().__init__()
        self.wait(6)

    @property
    def local_images(self):
        return [*self.view.local_images]

    def list_keepers(self, number):
        """Return the connected nodes that have an image, and are ordered to keep it."""
        return [
            node_id
            for node_id, keeper in self.keepers.items()
            if digest(number) in keeper.kept
            and keeper.get_platforms(digest(number))
            and not self.agents[node_id].is_cut_off
        ]

    def list_tags(self, node_id):
        return sorted(image.Tag for image in self.keepers[node_id].names)

    def list_findings(self, view=None):
        findings = check_local_images(view or self.view, self.leader.store.now_ns())
        return [(finding.Level, finding.Name, finding.Message) for finding in findings]

    def build(self, node_id, number, *, tag="1", platforms=(AMD64,), **fields):
        """Give a node an image, and move the tag away from the image that had it."""
        keeper = self.keepers[node_id]
        for old in [image for image in keeper.names if image.Tag == tag]:
            keeper.names.remove(old)
            keeper.dangling[old.Digest] = old.Platforms
        self.call(self._add(node_id, digest(number), tag, platforms, TaggedNs=number, **fields))

    def remove(self, node_id, number):
        keeper = self.keepers[node_id]
        keeper.names = {image for image in keeper.names if image.Digest != digest(number)}
        self.call(self._report(node_id))

    def lose(self, *node_ids):
        for node_id in node_ids:
            self.keepers[node_id].task.cancel()
            self.cut_off(node_id, loses_power=True)
        self.wait(45)

    def bring_back(self, node_id):
        self.reconnect(node_id)
        self._start_keeper(node_id)
        self.wait(5)

    async def _lead(self):
        await super()._lead()
        leader = self.leader
        self.tracker = ImageTracker(leader.store, self.clock, leader.sessions)
        self.copy_loop = CopyLoop(leader.store, self.clock, leader.sessions, self.tracker)
        leader._spawn(self.copy_loop.needed_loop.run())
        leader._spawn(self.copy_loop.run())
        leader.is_local_digest = self.tracker.copies.has_digest
        leader.env = replace(
            leader.env,
            list_image_warnings=partial(list_image_warnings, lambda: self.tracker),
            has_local_image=partial(has_local_image, lambda: self.tracker),
        )
        for node_id, agent in self.agents.items():
            if not agent.is_cut_off:
                self._start_keeper(node_id)

    def _start_keeper(self, node_id):
        self.keepers[node_id].task = self.clock.create_task(self._keep(node_id))
        self.leader._tasks.append(self.clock.create_task(self._check(self.keepers[node_id].task)))

    async def _check(self, task):
        with suppress(asyncio.CancelledError, SkepError):
            await task

    async def _keep(self, node_id):
        keeper = self.keepers[node_id]
        await asyncio.sleep(1)
        keeper.reported = None
        await self._report(node_id)
        async for orders in self.copy_loop.feeds.open(node_id, self.agents[node_id].session_id):
            keeper.kept = {order.Grant.Digest for order in orders.Keep}
            for order in orders.Keep:
                await self._obey(node_id, order)
            keeper.names -= {
                image
                for image in orders.Release
                if sum(other.Digest == image.Digest for other in keeper.names) > 1
            }
            await self._report(node_id)

    async def _obey(self, node_id, order):
        keeper, grant = self.keepers[node_id], order.Grant
        platforms = keeper.get_platforms(grant.Digest)
        if not platforms or not {*platforms} >= {*order.Platforms}:
            keeper.attempts += 1
            reply = await self.tracker.locate(node_id, SourceQuery(Grant=grant, Platform=AMD64))
            self.tracker.end_pull(node_id, grant)
            is_served = reply.Peer and not self.agents[reply.Peer.NodeID].is_cut_off
            if error := keeper.error or ("" if is_served else reply.Problem or "no answer"):
                self.copy_loop.record_failure(node_id, FailedCopy(Grant=grant, Error=error))
            if error or keeper.is_slow:
                return
            platforms = order.Platforms
        namespace = min((i.Namespace for i in keeper.names if i.Digest == grant.Digest), default="")
        tag = get_retention_tag(grant.Digest)
        await self._add(node_id, grant.Digest, tag, platforms, Namespace=namespace)

    async def _add(self, node_id, image_digest, tag, platforms, **fields):
        image = ReportedImage(
            Repository=REPOSITORY, Tag=tag, Digest=image_digest, Platforms=platforms, **fields
        )
        self.keepers[node_id].names.add(image)
        await self._report(node_id)

    async def _report(self, node_id):
        keeper = self.keepers[node_id]
        old = keeper.reported
        if old != keeper.names:
            report = ImageReport(
                SessionID=self.agents[node_id].session_id,
                IsComplete=old is None,
                Added=[*keeper.names - (old or set())],
                Removed=[*(old or set()) - keeper.names],
                Endpoint=_ENDPOINT if old is None and keeper.has_port else None,
            )
            keeper.reported = set(keeper.names)
            self.tracker.report(node_id, report)

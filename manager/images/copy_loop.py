"""Keep each needed local image on two nodes, and store where it is."""

from __future__ import annotations

from collections.abc import Iterable
from functools import partial
from typing import Final

from msgspec.structs import replace

from manager.dispatcher.agent_sessions import AgentSessions
from manager.images.core.copies import CopyFacts, CopyFailure, CopyPlan, plan_copies
from manager.images.core.observe import (
    find_holders,
    get_namespaces,
    list_reports,
    sample_running_nodes,
    update_names,
)
from manager.images.needed_loop import NeededLoop
from manager.images.orders import OrderFeeds
from manager.images.tracker import ImageTracker
from manager.loops.controller import NEVER, isolate, run_controller
from manager.loops.delay_queue import DelayQueue
from manager.state.core.additions import KINDS
from manager.state.core.apply import StoreEvent
from manager.state.core.command import Action
from manager.state.core.query import View
from manager.state.core.tables import ACCESS_SETTINGS, LOCAL_IMAGES, NODES
from manager.state.core.transaction import Transaction
from manager.state.core.watch import WatchFilter
from manager.state.objects.image import LocalImage, local_image_id
from manager.state.objects.node import Node
from manager.state.queries.local_images import WANTED_COPIES, is_reachable
from manager.state.queries.scopes import get_image_namespace
from manager.state.replicated_store import ReplicatedStore
from skep.api.types.distribution.cluster_images import (
    FailedCopy,
    ImageReport,
    KeepOrders,
    ReportedImage,
    is_retention_tag,
)
from skep.process.backoff import Backoff
from skep.process.clock import Clock
from skep.process.notifier import Notifier
from skep.process.printable import sanitize_line
from skep.process.tasks import wait_first
from skep.process.time_slice import TimeSlice, wait_for_turn

_BACKOFF: Final = Backoff(initial_s=10.0, max_s=300.0)
# A new image's tasks are scheduled meanwhile. A node that runs it needs no extra transfer.
_SCHEDULING_DELAY_S: Final = 1.0
_SCHEMA_POLL_S: Final = 5.0
_NODES_KEY: Final = "nodes"


class CopyLoop:
    """Plans one digest at a time, whenever its uses, its reports or its nodes have changed."""

    def __init__(
        self, store: ReplicatedStore, clock: Clock, sessions: AgentSessions, tracker: ImageTracker
    ) -> None:
        self.feeds = OrderFeeds(sessions, self._build_orders)
        self.needed_loop = NeededLoop(store, clock, self._on_needed_changed)
        self._store = store
        self._clock = clock
        self._tracker = tracker
        self._inventory = tracker.inventory
        self._table = tracker.copies
        self._needed = self.needed_loop.needed
        self._queue = DelayQueue()
        self._wakeup = Notifier()
        self._failures: dict[str, dict[str, CopyFailure]] = {}
        self._fetch_s: dict[str, float] = {}
        self._changed_node_ids: set[str] = set()
        self._waiting_node_ids: set[str] = set()
        self._unsaved_digests: set[str] = set()
        self._is_loaded = self._is_ready = False
        tracker.on_report = self._on_report

    async def run(self) -> None:
        """Plan the copies until cancelled."""
        await self._store.read_current()  # a view kept here would retain removed objects
        if not self._is_loaded:
            for image in self._store.view().local_images.scan():
                self._table.put(CopyPlan(image, ()))
            self._is_loaded = True
        filters = WatchFilter(NODES), WatchFilter(ACCESS_SETTINGS)
        await wait_first(run_controller(self, self._store, self._clock, *filters), self._work())

    def resync(self, view: View) -> None:
        """Forget the reports of removed nodes, and enqueue all images."""
        for node_id in [id_ for id_ in self._inventory.node_ids if id_ not in view.nodes]:
            self._inventory.forget(node_id)
        self._enqueue([*self._needed.digests, *(image.digest for image in self._table)])

    def on_event(self, event: StoreEvent) -> None:
        """Note a node whose fitness for copies has changed. A new policy may affect all images."""
        node = event.object
        if not isinstance(node, Node):
            self.resync(self._store.view())
        elif event.action is not Action.UPDATE or _summarize(node) != _summarize(event.old):
            if event.action is Action.REMOVE:
                self._enqueue_reported(self._inventory.list_images(node.id))
                self._inventory.forget(node.id)
            self._changed_node_ids.add(node.id)
            self._enqueue([_NODES_KEY])

    async def reconcile(self) -> float:
        """Do nothing. Reports cause work too, so it runs beside the store's watch."""
        return NEVER

    def record_failure(self, node_id: str, failed: FailedCopy) -> None:
        """Back off from a keeper that could not fetch an image."""
        grant = failed.Grant
        namespace = get_image_namespace(self._store.view(), grant.Owner, grant.Confinement)
        image = self._table.find(grant.Repository, grant.Digest, namespace)
        if image is None or node_id not in image.keeper_ids:
            return
        failures = self._failures.setdefault(image.id, {})
        attempts = 1 + (failures[node_id].attempts if node_id in failures else 0)
        retry_s = self._clock.now_s() + _BACKOFF.delay_s(attempts)
        failures[node_id] = CopyFailure(sanitize_line(failed.Error), attempts, retry_s)
        self._inventory.forget_untagged(node_id, image.digest)
        self._enqueue([image.digest])

    def _on_needed_changed(self, digests: set[str]) -> None:
        for digest in digests:
            self._waiting_node_ids.update(self._inventory.list_retaining_ids(digest))
        self._enqueue(digests)

    def _on_report(self, node_id: str, report: ImageReport, changed: set[ReportedImage]) -> None:
        if report.IsComplete:
            self._changed_node_ids.add(node_id)
            self._enqueue([_NODES_KEY])
        if report.Removed:  # a user may have removed a kept image by force
            self.feeds.wake([node_id], repeats=True)
        self._waiting_node_ids.add(node_id)
        self._enqueue_reported(changed)

    def _enqueue_reported(self, images: Iterable[ReportedImage]) -> None:
        digests = {digest for image in images for digest in (image.Digest, image.Alias)}
        self._enqueue(digest for digest in digests if digest in self._needed.digests)

    def _enqueue(self, keys: Iterable[str]) -> None:
        for key in keys:
            self._queue.add(key)
        self._wakeup.notify()

    async def _work(self) -> None:
        while True:
            await self._wakeup.wait_for(lambda: self.needed_loop.is_complete)
            woken = self._wakeup.subscribe()
            if is_finished := self._plan_due():
                self._is_ready = True
                node_ids, self._waiting_node_ids = self._waiting_node_ids, set()
                self.feeds.wake(node_ids)
            await self._save()
            delay_s = self._queue.delay_s(self._clock.now_s()) if is_finished else 0.0
            delay_s = min(delay_s, _SCHEMA_POLL_S) if self._unsaved_digests else delay_s
            if delay_s == NEVER:
                await woken
            elif delay_s > 0:
                await wait_first(woken, self._clock.sleep(delay_s))
            else:
                woken.cancel()
                await wait_for_turn()

    def _plan_due(self) -> bool:
        """Plan for one time slice; return whether that has finished all work that was due."""
        view, now_s = self._store.view(), self._clock.now_s
        time_slice = TimeSlice(now_s=now_s)
        for key in self._queue.iter_due(now_s()):
            started_s = now_s()
            with isolate("image", key):
                if key == _NODES_KEY:
                    self._enqueue_images_of_changed_nodes()
                else:
                    self._plan_digest(view, key)
            self._queue.cool_down(key, started_s, now_s())
            if time_slice.is_over():
                return False
        return True

    def _enqueue_images_of_changed_nodes(self) -> None:
        node_ids, self._changed_node_ids = self._changed_node_ids, set()
        for image in self._table:
            if (
                image.short_since_ns
                or len(image.keeper_ids) < WANTED_COPIES
                or not node_ids.isdisjoint((*image.keeper_ids, *image.holder_ids))
            ):
                self._queue.add(image.digest)

    def _plan_digest(self, view: View, digest: str) -> None:
        old = {image.id: image for image in self._table.list_by_digest(digest)}
        plans = [
            plan
            for image in self._list_needed(view, digest, old)
            if (plan := self._plan_image(view, image, is_known=image.id in old))
        ]
        new = {plan.image.id: plan.image for plan in plans}
        for image in old.values():
            self._table.remove(image)
            if image.id not in new:
                self._fetch_s.pop(image.id, None)
                self._failures.pop(image.id, None)
        for plan in plans:
            self._table.put(plan)
        for image in (*old.values(), *new.values()):
            self._waiting_node_ids.update(image.keeper_ids)
        if new != old:
            self._unsaved_digests.add(digest)

    def _list_needed(self, view: View, digest: str, old: dict[str, LocalImage]) -> list[LocalImage]:
        """Return an image for each repository and namespace in which a digest is needed."""
        images: dict[str, LocalImage] = {}
        grants = {use.grant for use in self._needed.get_uses(digest)}
        for grant in sorted(grants, key=lambda grant: (grant.Owner, grant.Confinement)):
            namespace = get_image_namespace(view, grant.Owner, grant.Confinement)
            id_ = local_image_id(grant.Repository, digest, namespace)
            image = old.get(id_) or LocalImage(
                id=id_, repository=grant.Repository, digest=digest, namespace=namespace
            )
            images.setdefault(id_, replace(image, owner=grant.Owner, confinement=grant.Confinement))
        return [*images.values()]

    def _plan_image(self, view: View, image: LocalImage, *, is_known: bool) -> CopyPlan | None:
        """Return the plan for an image; None unless it is local."""
        inventory, now_s, now_ns = self._inventory, self._clock.now_s(), self._store.now_ns()
        reports = list_reports(view, inventory, image)
        untagged_ids = inventory.list_untagged_ids(
            image.repository, image.digest, get_namespaces(image)
        )
        if reports is None or not (reports or untagged_ids or is_known):
            return None
        holders = find_holders(view, inventory, image, reports)
        failures = self._failures.get(image.id, {})
        if not is_known:
            self._fetch_s[image.id] = now_s + _SCHEDULING_DELAY_S
        is_new = now_s < self._fetch_s.get(image.id, now_s)
        names = (use.service for use in self._needed.get_uses(image.digest))
        facts = CopyFacts(
            holders=holders,
            portless_ids={held.node_id for held in reports} - inventory.endpoints.keys(),
            untagged_ids=untagged_ids,
            running_ids=sample_running_nodes(view, image, names) if image.short_since_ns else (),
            failures=failures,
            may_fetch=not is_new,
            now_s=now_s,
        )
        plan = plan_copies(view, update_names(image, inventory, reports), facts, now_ns)
        if not plan.image.short_since_ns:
            self._failures.pop(image.id, None)
        elif is_new:
            self._queue.add(image.digest, self._fetch_s[image.id])
        elif retries_s := [f.retry_s for f in failures.values() if f.retry_s > now_s]:
            self._queue.add(image.digest, min(retries_s))
        return plan

    async def _save(self) -> None:
        digests = [*self._unsaved_digests]
        if digests and self._store.view().schema >= KINDS[LOCAL_IMAGES.kind]:
            await self._store.batch(
                partial(_store_images, digest=digest, images=self._table.list_by_digest(digest))
                for digest in digests
            )
            self._unsaved_digests.clear()

    def _build_orders(self, node_id: str) -> KeepOrders | None:
        if not (self._is_ready and self.needed_loop.is_complete):
            self._waiting_node_ids.add(node_id)
            return None
        if node_id not in self._inventory.node_ids:
            return None  # its first report wakes the feed
        released = [
            image
            for image in self._inventory.list_images(node_id)
            if is_retention_tag(image.Tag) and not self._is_needed(image)
        ]
        return KeepOrders(
            Keep=self._table.list_orders(node_id),
            Release=sorted(released, key=lambda i: (i.Repository, i.Tag, i.Namespace)),
        )

    def _is_needed(self, image: ReportedImage) -> bool:
        uses = (*self._needed.get_uses(image.Digest), *self._needed.get_uses(image.Alias))
        return any(use.grant.Repository == image.Repository for use in uses)


def _summarize(node: Node) -> tuple[object, ...]:
    """Return the properties of a node that affect its copies."""
    return is_reachable(node), node.spec, node.role, node.description


def _store_images(tx: Transaction, digest: str, images: list[LocalImage]) -> None:
    stored = {image.id: image for image in tx.local_images.by(digest=digest)}
    for image in images:
        if (old := stored.pop(image.id, None)) is None:
            tx.local_images.create(image)
        elif (new := replace(image, meta=old.meta)) != old:
            tx.local_images.update(new)
    for image_id in stored:
        tx.local_images.remove(image_id)

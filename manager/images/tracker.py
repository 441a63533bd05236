"""The leader's tracker: collects the nodes' image reports, and tells a node which peer to ask."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterator
from contextlib import suppress
from typing import Final

from manager.dispatcher.agent_sessions import AgentSessions
from manager.images.cleanup.core.leases import CopyLeases
from manager.images.core.copy_table import CopyTable
from manager.images.core.grants import is_needed_by_task
from manager.images.core.inventory import ImageInventory, NodeImage
from manager.images.core.recall import choose_image, is_registry_tag
from manager.images.core.sources import REGISTRY, DownloadGraph, PullKey
from manager.reporting.finding import join_names
from manager.state.core.query import View
from manager.state.queries.local_images import explain_absence, is_reachable
from manager.state.queries.node_release import has_engine_0_4
from manager.state.queries.node_status import get_node_name, is_live
from manager.state.queries.peer_address import get_peer_address
from manager.state.queries.scopes import get_image_namespace
from manager.state.replicated_store import ReplicatedStore
from skep.api.errors import Forbidden
from skep.api.references import parse_normalized
from skep.api.types.distribution.cluster_images import (
    ImageGrant,
    ImagePeer,
    ImageQuery,
    ImageReport,
    ReportedImage,
    SourceQuery,
    SourceReply,
    sign_ticket,
)
from skep.api.types.nodes import NodeRole
from skep.process.clock import Clock
from skep.process.notifier import Notifier

# How long after an election a lookup waits for the reports of nodes that are still reconnecting.
_FIRST_REPORTS_TIMEOUT_S: Final = 5.0

OnReport = Callable[[str, ImageReport, set[ReportedImage]], None]
"""Gets a node's id, its report, and the names that have come or gone."""


class ImageTracker:
    """Tracks the nodes' images and downloads during one leadership term.

    `changed` is notified after each report. The copy loop fills `copies`, and sets `on_report`.
    """

    def __init__(self, store: ReplicatedStore, clock: Clock, sessions: AgentSessions) -> None:
        self.inventory = ImageInventory(self._is_manager)
        self.leases = CopyLeases()
        self.changed = Notifier()
        self.copies = CopyTable()
        self.on_report: OnReport = lambda _node_id, _report, _changed: None
        self._store = store
        self._clock = clock
        self._sessions = sessions
        self._downloads = DownloadGraph()
        self._reports_due_s = clock.now_s() + _FIRST_REPORTS_TIMEOUT_S
        self._awaited_ids = {
            node.id for node in store.view().nodes.scan() if is_live(node) and has_engine_0_4(node)
        }

    def report(self, node_id: str, report: ImageReport) -> None:
        """Apply a node's report. Errors: NoSession, InvalidArgument."""

        def on_session_end(_reason: Exception) -> None:
            self._downloads.end(node_id)

        self._sessions.attach(
            node_id, report.SessionID, on_session_end if report.IsComplete else None
        )
        self.on_report(node_id, report, self.inventory.apply(node_id, report))
        self._awaited_ids.discard(node_id)
        self.changed.notify()

    async def wait_for_reports(self) -> None:
        """Wait briefly, after an election, until all nodes have reported to this leader."""
        with suppress(TimeoutError):
            async with asyncio.timeout(self._reports_due_s - self._clock.now_s()):
                await self.changed.wait_for(lambda: not self._awaited_ids)

    async def resolve(self, query: ImageQuery) -> ReportedImage | None:
        """Return the local image that a tag or digest names. Errors: InvalidReference."""
        await self.wait_for_reports()
        reference = parse_normalized(query.Reference).with_default_tag()
        name = reference.digest or reference.tag
        while held := self.inventory.resolve(reference.name, name, query.Namespaces):
            if held.node_id not in self._store.view().nodes:
                self.inventory.forget(held.node_id)
            elif wait_s := self.leases.lease(held.node_id, held.image.Digest, self._clock.now_s()):
                with suppress(TimeoutError):  # the node may be removing the image
                    await asyncio.wait_for(self.changed.wait(), wait_s)
            else:
                break
        view, images = self._store.view(), self.copies.list_by_repository(reference.name)
        image = choose_image(view, self.inventory, held, images, name, query.Namespaces)
        if image is None or reference.digest:
            return image
        is_taken = is_registry_tag(view, self.inventory, self.copies, reference, query.Namespaces)
        return None if is_taken else image

    async def locate(self, node_id: str, query: SourceQuery) -> SourceReply:
        """Choose the source of one part of an image for a node. Errors: Forbidden."""
        grant = query.Grant
        pull = _get_pull_key(self._store.view(), grant)
        known = self.copies.find(*pull)
        is_keeper = known is not None and node_id in known.keeper_ids
        if not is_keeper and not is_needed_by_task(self._store.view(), node_id, grant):
            raise Forbidden(f"this node has no task with the image {grant.reference}")
        if not any(self._find_holders(pull)):
            await self.wait_for_reports()
        view = self._store.view()
        source = self._downloads.assign(
            node_id,
            pull,
            query.Blob or query.Platform,
            holders=(
                h.node_id for h in self._find_holders(pull) if _has_platform(h, query.Platform)
            ),
            skipped=set(query.Skipped),
            can_serve=lambda other: not self._describe_problem(view, other),
        )
        is_local = any(self._find_holders(pull)) and all(
            held.image.is_local for held in self._find_holders(pull)
        )
        known = self.copies.find(*pull)
        is_image_id = known is not None and known.is_image_id
        if known is not None and source == REGISTRY and not any(self._find_holders(pull)):
            problem = explain_absence(view, known) or "its nodes have not reported to the leader"
            return SourceReply(IsLocal=True, Problem=problem, IsImageID=is_image_id)
        if source != REGISTRY:
            return SourceReply(
                Peer=self._build_peer(view, source, node_id, grant),
                IsLocal=is_local,
                IsImageID=is_image_id,
            )
        problems = {
            self._describe_problem(view, held.node_id)
            if _has_platform(held, query.Platform)
            else f"{get_node_name(view, held.node_id)} does not have it for {query.Platform}"
            for held in (self._find_holders(pull) if is_local else ())
        }
        return SourceReply(
            IsLocal=is_local, Problem=join_names([*problems - {""}]), IsImageID=is_image_id
        )

    def end_pull(self, node_id: str, grant: ImageGrant) -> None:
        """Stop sending other nodes to a node's unfinished downloads of an image."""
        self._downloads.end(node_id, _get_pull_key(self._store.view(), grant))

    def _is_manager(self, node_id: str) -> bool:
        node = self._store.view().nodes.get(node_id)
        return node is not None and node.role is NodeRole.MANAGER

    def _find_holders(self, pull: PullKey) -> Iterator[NodeImage]:
        nodes, namespaces = self._store.view().nodes, [pull.namespace] if pull.namespace else None
        holders = self.inventory.find(pull.repository, pull.digest, namespaces)
        return (held for held in holders if held.node_id in nodes)

    def _describe_problem(self, view: View, node_id: str) -> str:
        """Return why a node cannot serve its peers; "" if it can."""
        node = view.nodes.get(node_id)
        if node is None or not is_reachable(node):
            return f"{get_node_name(view, node_id)} is down"
        if node.is_silent:
            return f"{node.display_name} does not answer"
        if not get_peer_address(view, node):
            return f"{node.display_name} has no WireGuard address yet"
        if node_id not in self.inventory.endpoints:
            return f"{node.display_name} has its image-peer-port turned off"
        return ""

    def _build_peer(self, view: View, source: str, node_id: str, grant: ImageGrant) -> ImagePeer:
        node, endpoint = view.nodes.require(source), self.inventory.endpoints[source]
        return ImagePeer(
            NodeID=source,
            Name=node.display_name,
            Host=get_peer_address(view, node),
            Port=endpoint.Port,
            Fingerprint=endpoint.Fingerprint,
            Ticket=sign_ticket(endpoint.TicketKey, node_id, grant),
        )


def _get_pull_key(view: View, grant: ImageGrant) -> PullKey:
    namespace = get_image_namespace(view, grant.Owner, grant.Confinement)
    return PullKey(grant.Repository, grant.Digest, namespace)


def _has_platform(held: NodeImage, platform: str) -> bool:
    """Return whether a node has an image for a platform's architecture."""
    architecture = platform.split("/")[:2]
    return any(stored.split("/")[:2] == architecture for stored in held.image.Platforms)

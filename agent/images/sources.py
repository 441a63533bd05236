"""Try the sources of one part of an image, its documents or a layer, until one delivers.

    up to 3 peers ──► the registry ──► up to 10 peers ──► the error

A peer that fails is skipped for that part alone. The second round forgives the failures of the
first, because a peer may only have passed on another peer's fault.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Collection
from typing import Final, Generic, TypeVar

import structlog
from msgspec.structs import replace

from agent.images.tracker_client import TrackerClient
from agent.peers.client import PeerFailed, PeerUnreachable
from skep.api.errors import NoSpaceLeft, NotFound, SkepError
from skep.api.types.distribution.cluster_images import ImagePeer, SourceQuery, SourceReply
from skep.process.clock import Clock

log = structlog.get_logger(__name__)

T = TypeVar("T")

_PEERS_BEFORE_REGISTRY: Final = 3
_PEERS_AFTER_REGISTRY: Final = 10
_UNREACHABLE_FOR_S: Final = 60.0
_MAX_LISTED_FAILURES: Final = 3


class UnreachablePeers:
    """The peers that accept no connection. Without this list, a firewall would delay each layer."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._until_s: dict[str, float] = {}

    def add(self, node_id: str) -> None:
        """Prefer the registry to this peer for a while."""
        self._until_s[node_id] = self._clock.now_s() + _UNREACHABLE_FOR_S

    def list_ids(self) -> list[str]:
        """Return the peers that were unreachable recently."""
        now_s = self._clock.now_s()
        self._until_s = {
            node_id: end_s for node_id, end_s in self._until_s.items() if end_s > now_s
        }
        return [*self._until_s]


class SourceSearch(Generic[T]):
    """One search for a source. `from_peer` raises PeerFailed to have the next source tried."""

    def __init__(
        self,
        tracker: TrackerClient,
        unreachable: UnreachablePeers,
        query: SourceQuery,
        from_peer: Callable[[ImagePeer], Awaitable[T]],
    ) -> None:
        self._tracker = tracker
        self._unreachable = unreachable
        self._query = query
        self._from_peer = from_peer
        self._failures: dict[str, str] = {}
        self._reply: SourceReply | None = SourceReply()  # None if the leader does not answer

    async def run(self, from_registry: Callable[[], Awaitable[T]] | None) -> T:
        """Return the result of the first source that delivers. Without a registry, ask only peers.

        Errors:  NotFound for a local image, otherwise the registry's error; NoSpaceLeft.
        """
        skipped = self._unreachable.list_ids() if from_registry else []
        for result in await self._try_peers(skipped, _PEERS_BEFORE_REGISTRY):
            return result
        registry_error = None
        if from_registry is not None and not (self._reply and self._reply.IsImageID):
            try:
                return await from_registry()
            except NoSpaceLeft:
                raise
            except SkepError as error:
                registry_error = error
        if self._reply is not None:
            for result in await self._try_peers([], _PEERS_AFTER_REGISTRY):
                return result
        if registry_error is not None and not (self._reply and self._reply.IsLocal):
            raise registry_error
        raise NotFound(self._describe_failure())

    async def _try_peers(self, skipped: Collection[str], limit: int) -> list[T]:
        """Return a list with the first peer's result; it is empty if no peer has delivered."""
        query = replace(self._query, Skipped=[*self._query.Skipped, *skipped])
        while len(query.Skipped) < limit:
            self._reply = await self._tracker.locate(query)
            if self._reply is None or (peer := self._reply.Peer) is None:
                break
            try:
                return [await self._from_peer(peer)]
            except PeerFailed as error:
                log.warning("images.peer_failed", blob=query.Blob, error=error.message)
                self._failures[peer.NodeID] = error.message
                query = replace(query, Skipped=[*query.Skipped, peer.NodeID])
                if isinstance(error, PeerUnreachable):
                    self._unreachable.add(peer.NodeID)
        return []

    def _describe_failure(self) -> str:
        reasons = [*self._failures.values()][:_MAX_LISTED_FAILURES]
        if self._reply is None:
            reasons.append("the leader has named no node")
        elif self._reply.Problem:
            reasons.append(self._reply.Problem)
        return (
            f"the image {self._query.Grant.reference.familiar} is in no registry, and no node has "
            f"sent it: {'; '.join(reasons) or 'no node has it any more'}"
        )

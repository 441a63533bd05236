"""Stream to each node the images that it must keep, and the retention tags that it may remove."""

from __future__ import annotations

from collections.abc import Callable, Iterable

from manager.dispatcher.agent_sessions import AgentSessions
from skep.api.types.distribution.cluster_images import KeepOrders
from skep.process.feed import Feed

BuildOrders = Callable[[str], KeepOrders | None]
"""Returns a node's orders; None while they are not known yet."""


class OrderFeeds:
    """The open streams, by node."""

    def __init__(self, sessions: AgentSessions, build_orders: BuildOrders) -> None:
        self._sessions = sessions
        self._build_orders = build_orders
        self._feeds: dict[str, _OrderFeed] = {}

    def open(self, node_id: str, session_id: str) -> Feed[KeepOrders]:
        """Return a feed that lasts as long as the session. Errors: NoSession, NotLeader."""
        feed = _OrderFeed(node_id, self._build_orders, self._feeds)
        self._sessions.attach(node_id, session_id, feed.close)
        self._feeds[node_id] = feed
        return feed

    def wake(self, node_ids: Iterable[str], *, repeats: bool = False) -> None:
        """Send these nodes their orders if they have changed, or in any case with `repeats`."""
        for feed in filter(None, map(self._feeds.get, node_ids)):
            if repeats and feed.sent is not None and feed.sent.Keep:
                feed.sent = None
            feed.wake()


class _OrderFeed(Feed[KeepOrders]):
    __slots__ = ("_build_orders", "_feeds", "_node_id", "sent")

    def __init__(
        self, node_id: str, build_orders: BuildOrders, feeds: dict[str, _OrderFeed]
    ) -> None:
        super().__init__()
        self.sent: KeepOrders | None = None
        self._node_id = node_id
        self._build_orders = build_orders
        self._feeds = feeds

    def collect(self) -> list[KeepOrders]:
        orders = self._build_orders(self._node_id)
        if orders is None or orders == self.sent:
            return []
        self.sent = orders
        return [orders]

    def release(self) -> None:
        if self._feeds.get(self._node_id) is self:
            del self._feeds[self._node_id]

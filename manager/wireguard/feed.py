"""One node's stream of WireGuard updates."""

from __future__ import annotations

from collections.abc import Callable, Iterator

from manager.wireguard.core.peer_table import PeerTable
from manager.wireguard.core.reports import NodeReport
from skep.process.feed import Feed


class PeerFeed(Feed[bytes]):
    """Yields encoded updates, and holds the node's last report, which ends with the stream.

    digest:          that of the peers which the node had when it opened the stream.
    source_address:  from where the node has connected; None if that is unknown.
    """

    __slots__ = (
        "_digest",
        "_keys",
        "_on_release",
        "_sent_keys",
        "_sent_version",
        "_table",
        "node_id",
        "report",
        "source_address",
    )

    def __init__(
        self,
        node_id: str,
        table: PeerTable,
        digest: bytes,
        source_address: str | None,
        on_release: Callable[[PeerFeed], None],
    ) -> None:
        super().__init__()
        self.node_id = node_id
        self.source_address = source_address
        self.report: NodeReport | None = None
        self._table = table
        self._digest = digest
        self._on_release = on_release
        self._sent_version = 0
        self._keys = self._sent_keys = "", ""

    def order_keys(self, retired_key: str, approved_key: str) -> None:
        """Set the node's step of a key rotation."""
        if (retired_key, approved_key) != self._keys:
            self._keys = retired_key, approved_key
            self.wake()

    def collect(self) -> Iterator[bytes]:
        """Yield the changes since the last update, if there are any."""
        table, since = self._table, self._sent_version
        if not table.version or (since, self._sent_keys) == (table.version, self._keys):
            return
        if not since and self._digest == table.digest:
            since = table.version
        self._sent_version, self._sent_keys = table.version, self._keys
        yield table.encode_update(since, *self._keys)

    def release(self) -> None:
        """Unregister the stream."""
        self._on_release(self)

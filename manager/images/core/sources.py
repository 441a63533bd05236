"""Choose the peer from which a node downloads each blob.

A node serves a blob while it is still downloading it. Each new download is therefore attached to
the end of a chain, and every link carries the blob once:

    registry ──► node1 ──► node2 ──► node3 ──► ...

Each hop adds latency, so long chains branch into a tree.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Collection, Iterable
from dataclasses import dataclass, field
from itertools import islice
from typing import Final, NamedTuple

REGISTRY: Final = ""
"""The source of a download for which no peer is left."""

# A second download from one peer halves the rate of both, so it counts as this many hops.
_HOPS_PER_SHARED_LINK: Final = 12
_MAX_CANDIDATES: Final = 32
_MAX_BLOBS_PER_NODE: Final = 4096


class PullKey(NamedTuple):
    """An image, and the namespace into which it is pulled. Only equal pulls serve each other."""

    repository: str
    digest: str
    namespace: str


@dataclass(slots=True)
class _Download:
    source: str
    depth: int
    has_failed_peer: bool = False


@dataclass(slots=True)
class _BlobDownloads:
    by_node: dict[str, _Download] = field(default_factory=dict)
    uploads: Counter[str] = field(default_factory=Counter)


class DownloadGraph:
    """The downloads in progress, each with its source. It never contains a cycle."""

    def __init__(self) -> None:
        self._blobs: dict[tuple[PullKey, str], _BlobDownloads] = {}
        self._by_node: dict[str, set[tuple[PullKey, str]]] = {}
        self._uploads: Counter[str] = Counter()

    def assign(
        self,
        node_id: str,
        pull: PullKey,
        blob: str,
        *,
        holders: Iterable[str],
        skipped: Collection[str],
        can_serve: Callable[[str], bool],
    ) -> str:
        """Record a node's download of a blob, and return its source: a node's id, or REGISTRY.

        holders:  the nodes that have the whole image.
        skipped:  the nodes that the downloading node does not want as its source.
        """
        key = pull, blob
        previous = self._remove(node_id, key)
        downloads = self._blobs.get(key) or _BlobDownloads()
        # The previous source has failed. If it is downloading too, keep other nodes away from it.
        if previous is not None and (failed := downloads.by_node.get(previous.source)):
            failed.has_failed_peer = True

        def is_allowed(other: str) -> bool:
            return other != node_id and other not in skipped and can_serve(other)

        depths = {
            other: download.depth
            for other, download in islice(reversed(downloads.by_node.items()), _MAX_CANDIDATES)
            if is_allowed(other) and _has_working_chain(downloads, other, node_id)
        }
        depths |= dict.fromkeys(islice(filter(is_allowed, holders), _MAX_CANDIDATES), 0)
        source = min(
            depths,
            key=lambda other: (
                downloads.uploads[other] * _HOPS_PER_SHARED_LINK + depths[other],
                self._uploads[other],
            ),
            default=REGISTRY,
        )
        keys = self._by_node.setdefault(node_id, set())
        if len(keys) < _MAX_BLOBS_PER_NODE:
            keys.add(key)
            self._blobs[key] = downloads
            downloads.by_node[node_id] = _Download(source, depths.get(source, 0) + 1)
            downloads.uploads[source] += 1
            self._uploads[source] += 1
        return source

    def end(self, node_id: str, pull: PullKey | None = None) -> None:
        """Forget the downloads of one of a node's pulls, or of all its pulls."""
        for key in [key for key in self._by_node.get(node_id, ()) if pull in (None, key[0])]:
            self._remove(node_id, key)
        if not self._by_node.get(node_id):
            self._by_node.pop(node_id, None)

    def _remove(self, node_id: str, key: tuple[PullKey, str]) -> _Download | None:
        downloads = self._blobs.get(key)
        if downloads is None or (download := downloads.by_node.pop(node_id, None)) is None:
            return None
        self._by_node[node_id].remove(key)
        downloads.uploads[download.source] -= 1
        self._uploads[download.source] -= 1
        if not downloads.by_node:
            del self._blobs[key]
        return download


def _has_working_chain(downloads: _BlobDownloads, source: str, node_id: str) -> bool:
    """Return whether `source` gets its data neither from `node_id` nor through a failed peer."""
    for _ in range(len(downloads.by_node) + 1):
        download = downloads.by_node.get(source)
        if download is None or download.has_failed_peer:
            return download is None and source != node_id
        source = download.source
    return False
